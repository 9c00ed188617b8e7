"""The rule of raft-core/src/quorum/promises.rs without messages, and the invariant that makes it safe.

A move here may read anything, including the past. protocol/ shows that real nodes make only these moves.
"""

from logic import Changes, Clauses, Expr, Move, State, declare, every, put
from world import C, Campaign, D, E, Entry, F, Flag, N, Node, Number, Quorum, V, W, axiom, base, c, config, decides, e
from world import flag, is_change, is_recent, k, lacks, member, n, owner, paired, prefix, previous, q
from world import root, t, term, term_of, v, who
from z3 import And, BoolVal, If, Implies, IntVal, Not, Or

DISK = declare(now=(Node, Number), vote=(Node, Node, Flag), log=(Node, Entry))
LEADERS = declare(won=(Campaign, Flag), tip=(Campaign, Entry))  # A leader's log may be ahead of its disk.
HISTORY = declare(
    sound=(Node, Flag),  # The node has full standing, or has never lost data.
    old=(Node, Entry, Flag),  # The entry existed when the node last lost data.
    begun=(Campaign, Flag),
    live=(Campaign, Flag),  # The candidate has lost no data since it began.
    pledged=(Node, Campaign, Flag),  # The node has ever voted for it, if only provisionally.
    voted=(Node, Campaign, Flag),  # Its vote counted, and came before the campaign was won.
    made=(Entry, Flag),
    acked=(Node, Entry, Flag),
    # How a campaign was won: in which configuration, by which quorum, and whether by the exception for a pair.
    won_in=(Campaign, Entry),
    voters=(Campaign, Quorum),
    alone=(Campaign, Flag),
    # How the replicas of an entry were counted. In the exception, only the keeper is a holder.
    counted=(Entry, Flag),
    counted_in=(Entry, Entry),
    counted_by=(Entry, Quorum),
    holder=(Node, Entry, Flag),
    excepted=(Entry, Flag),
    keeper=(Entry, Node),
    # Whether an entry is committed, and the lowest leader that committed it.
    committed=(Entry, Flag),
    committer=(Entry, Campaign),
    # Whether a campaign lacks a counted entry, and the first such entry.
    doomed=(Campaign, Flag),
    doom=(Campaign, Entry),
    # Whether a leader lacks an entry, and the lowest such leader.
    dropped=(Entry, Flag),
    dropper=(Entry, Campaign),
    # Whether a later term has a leader, and the first such leader.
    ended=(Campaign, Flag),
    heir=(Campaign, Campaign),
)


def committed_by(s: State, entry: Expr, latest: Expr) -> Expr:
    """States that an entry was committed in the term `latest` or an earlier one."""
    return And(s.committed(entry), term(s.committer(entry)) <= latest)


def dropped_by(s: State, entry: Expr, latest: Expr) -> Expr:
    """States that the leader of the term `latest` or an earlier one lacks an entry."""
    return And(s.dropped(entry), term(s.dropper(entry)) <= latest)


def forgot(s: State, node: Expr, entry: Expr) -> Expr:
    """States that a node has lost data since the entry exists, and hasn't caught up."""
    return And(Not(s.sound(node)), s.old(node, entry))


def invariant(s: State) -> Clauses:
    """Returns the invariant. The theorems are in upper case."""
    elected = And(s.won(C), C != owner(root))
    remembers_vote = And(s.now(N) == term(C), Or(s.vote(N, who(C)), term_of(s.log(N)) == term(C)))
    remembers_entry = And(s.now(N) >= term_of(E), Or(prefix(E, s.log(N)), dropped_by(s, E, s.now(N))))
    return {
        "ONE LEADER PER TERM": every([C, D], s.won(C), s.won(D), term(C) == term(D), C == D),
        "ONE HISTORY": every([E, F], s.committed(E), s.committed(F), Or(prefix(E, F), prefix(F, E))),
        "LEADERS HAVE WHAT IS COMMITTED": every([C, E], s.won(C), committed_by(s, E, term(C)), prefix(E, s.tip(C))),
        # Promises.
        "keeps its vote": every(
            [N, C], s.pledged(N, C), Or(s.now(N) > term(C), remembers_vote, s.doomed(C), forgot(s, N, base(C)))
        ),
        "keeps its entries": every([N, E], s.acked(N, E), Or(remembers_entry, forgot(s, N, E))),
        "votes once": every(
            [N, C, D], s.voted(N, C), s.voted(N, D), term(C) == term(D), Or(who(C) == who(D), s.doomed(C), s.doomed(D))
        ),
        "not on both sides": every(
            [N, E, C],
            s.acked(N, E),
            s.voted(N, C),
            lacks(C, E),
            Or(s.doomed(C), And(dropped_by(s, E, term(C)), s.dropper(E) != C)),
        ),
        "holders refuse": every([N, C], s.doomed(C), s.voted(N, C), Not(s.holder(N, s.doom(C)))),
        "voters outlast their leader": every(
            [N, C, E],
            elected,
            Not(s.sound(who(C))),
            member(N, s.voters(C)),
            s.acked(N, E),
            Or(s.old(who(C), E), term_of(E) >= term(C)),
        ),
        # Logs.
        "empty log": And(s.made(root), committed_by(s, root, 0)),
        "made": every([E], s.made(E), And(s.won(owner(E)), prefix(E, s.tip(owner(E))), prefix(base(owner(E)), E))),
        "no gaps": every([E, F], s.made(F), prefix(E, F), And(s.made(E), term_of(E) <= term_of(F))),
        "leader": every([C], s.won(C), And(s.begun(C), Not(s.doomed(C)), s.made(s.tip(C)), prefix(base(C), s.tip(C)))),
        "own entries": every([C, E], s.won(C), prefix(E, s.tip(C)), Or(prefix(E, base(C)), owner(E) == C)),
        "log": every([N], And(s.made(s.log(N)), term_of(s.log(N)) <= s.now(N))),
        "acked": every([N, E], s.acked(N, E), s.made(E)),
        "old": every([N, E, F], s.old(N, F), prefix(E, F), And(s.old(N, E), s.made(F))),
        # Elections.
        "begun": every(
            [C],
            s.begun(C),
            And(s.made(base(C)), Or(C == owner(root), And(s.voted(who(C), C), term_of(base(C)) < term(C)))),
        ),
        "live": every([C], s.live(C), And(s.begun(C), s.sound(who(C)), s.now(who(C)) >= term(C))),
        "lost": every([C], s.begun(C), Or(s.live(C), s.old(who(C), base(C)))),
        "one campaign": every([C, D], Or(s.live(C), s.won(C)), s.live(D), who(C) == who(D), term(C) == term(D), C == D),
        "one vote": every([N, V, W], s.vote(N, V), s.vote(N, W), V == W),
        "voted": every([N, C], s.voted(N, C), s.pledged(N, C)),
        "pledged": every([N, C], s.pledged(N, C), s.begun(C)),
        "won": every(
            [C],
            elected,
            And(
                is_recent(s.won_in(C), base(C)),
                committed_by(s, s.won_in(C), term(C) - 1),
                decides(s.voters(C), s.won_in(C), base(C)),
                Implies(s.alone(C), And(s.won_in(C) == config(base(C)), paired(who(C), s.won_in(C)))),
            ),
        ),
        "voters": every([N, C], elected, member(N, s.voters(C)), If(s.alone(C), s.pledged(N, C), s.voted(N, C))),
        "a pair votes": every([N, C], elected, paired(N, config(base(C))), Or(s.alone(C), s.voted(N, C))),
        # Commits.
        "counted": every(
            [E],
            s.counted(E),
            And(
                committed_by(s, E, term_of(E)),
                is_recent(s.counted_in(E), E),
                decides(s.counted_by(E), s.counted_in(E), E),
                Implies(
                    s.excepted(E),
                    And(s.counted_in(E) == config(E), paired(s.keeper(E), config(E)), s.holder(s.keeper(E), E)),
                ),
            ),
        ),
        "counted by": every(
            [N, E], s.counted(E), member(N, s.counted_by(E)), And(s.acked(N, E), Or(s.excepted(E), s.holder(N, E)))
        ),
        "a pair holds": every([N, E], s.counted(E), paired(N, config(E)), Or(is_change(E), s.acked(N, E))),
        "holder": every([N, E], s.holder(N, E), s.acked(N, E)),
        "committed": every([E], s.committed(E), And(s.made(E), s.won(s.committer(E)))),
        "committed prefix": every([E, F], s.committed(F), prefix(E, F), committed_by(s, E, term(s.committer(F)))),
        # The meaning of the remaining variables.
        "not doomed": every([C, E], committed_by(s, E, term(C) - 1), Or(prefix(E, base(C)), s.doomed(C))),
        "doomed": every(
            [C], s.doomed(C), And(s.counted(s.doom(C)), lacks(C, s.doom(C)), prefix(s.counted_in(s.doom(C)), base(C)))
        ),
        "not dropped": every([E, C], s.won(C), lacks(C, E), dropped_by(s, E, term(C))),
        "dropped": every([E], s.dropped(E), And(s.won(s.dropper(E)), lacks(s.dropper(E), E))),
        "not ended": every([C, D], s.won(D), term(D) > term(C), s.ended(C)),
        "ended": every(
            [C],
            s.ended(C),
            And(s.won(s.heir(C)), term(s.heir(C)) > term(C), committed_by(s, s.won_in(s.heir(C)), term(C))),
        ),
    }


def corollaries(s: State) -> Clauses:
    """Returns facts that follow from the invariant."""
    return {
        "recent": axiom(
            [E], [config(E)], And(*(And(is_change(x), prefix(x, E)) for x in (config(E), previous(config(E)))))
        ),
        "neighbours": axiom(
            [E, F],
            [config(E), config(F)],
            And(
                *(
                    Implies(And(prefix(a, F), prefix(b, E)), overlap(a, E, b, F))
                    for a in (config(E), previous(config(E)))
                    for b in (config(F), previous(config(F)))
                )
            ),
        ),
        "same term": every([E, F], s.made(E), s.made(F), term_of(E) == term_of(F), Or(prefix(E, F), prefix(F, E))),
        "later term": every(
            [E, F], s.made(E), s.made(F), term_of(E) < term_of(F), Or(prefix(E, F), dropped_by(s, E, term_of(F)))
        ),
        "inherited": every([C, E], s.won(C), committed_by(s, E, term(C) - 1), prefix(E, base(C))),
        "never dropped": every([E], committed_by(s, E, term_of(E)), Not(s.dropped(E))),
        "in the leader's log": every([C, E], s.won(C), prefix(E, s.tip(C)), And(s.made(E), term_of(E) <= term(C))),
        "of the leader's term": every(
            [C, E], s.won(C), s.made(E), term_of(E) == term(C), And(owner(E) == C, prefix(E, s.tip(C)))
        ),
    }


def never(*_: Expr) -> Expr:
    """Returns false for every key."""
    return BoolVal(False)


def start() -> Changes:
    """Returns the first state. The root is the only entry, and belongs to an imaginary leader of term 0."""
    empty = "vote live pledged voted acked counted holder doomed dropped ended"
    return (
        dict.fromkeys(empty.split(), never)
        | dict.fromkeys(["log", "tip"], lambda _: root)
        | dict.fromkeys(["made", "committed", "old"], lambda *key: key[-1] == root)
        | dict.fromkeys(["begun", "won"], lambda x: x == owner(root))
        | dict(now=lambda _: IntVal(0), committer=lambda _: owner(root))
    )


def enter_term(s: State, t: Expr) -> Move:
    """Node n enters a later term."""
    return Move([t > s.now(n)], dict(now=put(s.now, n, t), vote=lambda a, b: And(a != n, s.vote(a, b))))


def campaign(s: State) -> Move:
    """Node n begins campaign c in a later term, and votes for itself."""
    own = vote(s, c, BoolVal(True))
    return Move(
        [Not(s.begun(c)), who(c) == n, s.sound(n), term(c) > s.now(n), base(c) == s.log(n)],
        own.changes | dict(now=put(s.now, n, term(c)), begun=put(s.begun, c, True), live=put(s.live, c, True)),
    )


def vote(s: State, c: Expr, counts: Expr) -> Move:
    """Node n votes for a campaign, provisionally unless the vote `counts`."""
    is_up_to_date = Or(term_of(base(c)) > term_of(s.log(n)), prefix(s.log(n), base(c)))
    return Move(
        [
            s.begun(c),
            c != owner(root),
            s.now(n) == term(c),
            every([V], s.vote(n, V), V == who(c)),
            Implies(counts, And(s.sound(n), is_up_to_date)),
        ],
        dict(
            vote=lambda a, b: If(a == n, b == who(c), s.vote(a, b)),
            pledged=lambda a, b: Or(s.pledged(a, b), And(a == n, b == c)),
            voted=lambda a, b: Or(s.voted(a, b), And(a == n, b == c, counts, Not(s.won(c)))),
        ),
    )


def win(s: State, alone: Expr) -> Move:
    """Node n wins campaign c with the quorum q of configuration k, or `alone` in a pair."""

    def lowers(x: Expr) -> Expr:
        return And(lacks(c, x), Not(dropped_by(s, x, term(c))))

    rival = And(s.won(D), term(D) == term(c))
    return Move(
        [
            And(s.live(c), Not(s.won(c)), who(c) == n, s.now(n) == term(c), s.vote(n, n), s.log(n) == base(c)),
            And(is_recent(k, base(c)), committed_by(s, k, term(c)), decides(q, k, base(c))),
            every([N], member(N, q), If(alone, s.pledged(N, c), s.voted(N, c))),
            every([N], paired(N, config(base(c))), Or(alone, s.voted(N, c))),
            Implies(alone, And(k == config(base(c)), paired(n, k))),
        ],
        dict(
            won=put(s.won, c, True),
            tip=put(s.tip, c, base(c)),
            won_in=put(s.won_in, c, k),
            voters=put(s.voters, c, q),
            alone=put(s.alone, c, alone),
            dropped=lambda x: Or(s.dropped(x), lacks(c, x)),
            dropper=lambda x: If(lowers(x), c, s.dropper(x)),
            ended=lambda x: Or(s.ended(x), term(c) > term(x)),
            heir=lambda x: If(s.ended(x), s.heir(x), c),
        ),
        [
            And(is_change(k), prefix(k, base(c)), term_of(base(c)) < term(c)),
            # The first entry that doomed c would have been counted by a quorum that meets q.
            Implies(s.doomed(c), prefix(k, s.doom(c))),
            Implies(s.doomed(c), overlap(k, base(c), s.counted_in(s.doom(c)), s.doom(c))),
            Implies(s.doomed(c), Not(s.acked(n, s.doom(c)))),
            Not(s.doomed(c)),
            # So would the quorum of another leader of this term.
            every([D], rival, And(prefix(k, base(D)), prefix(s.won_in(D), base(c)))),
            every([D], rival, overlap(k, base(c), s.won_in(D), base(D))),
            every([D], rival, And(who(D) != n, Not(s.pledged(n, D)))),
            every([D], Not(rival)),
        ],
    )


def overlap(a: Expr, log_of_a: Expr, b: Expr, log_of_b: Expr) -> Expr:
    """States that two configurations are the same, or that one is the next in the other's log."""
    return Or(a == b, And(a == previous(b), b == config(log_of_a)), And(b == previous(a), a == config(log_of_b)))


def is_next(s: State) -> Expr:
    """States that e is a new entry after the log of leader c."""
    return And(
        Not(s.made(e)), owner(e) == c, prefix(s.tip(c), e), every([E], prefix(E, e), Or(E == e, prefix(E, s.tip(c))))
    )


def append(s: State) -> Move:
    """Leader c appends e."""
    return Move([s.won(c), is_next(s)], dict(made=put(s.made, e, True), tip=put(s.tip, c, e)))


def accept(s: State, c: Expr) -> Move:
    """Node n stores the log of its leader up to e. It removes only entries that the leader lacks."""
    keeps_shared = every([E], prefix(E, s.log(n)), prefix(E, s.tip(c)), prefix(E, e))
    return Move([s.won(c), s.now(n) == term(c), prefix(e, s.tip(c)), keeps_shared], dict(log=put(s.log, n, e)))


def acknowledge(s: State) -> Move:
    """If node n is sound, it promises to keep its entries of the current term."""
    return Move(
        [],
        dict(
            acked=lambda a, x: Or(s.acked(a, x), And(a == n, s.sound(n), prefix(x, s.log(n)), term_of(x) == s.now(n)))
        ),
    )


def commit(s: State, k: Expr, q: Expr, excepted: Expr, keeper: Expr) -> Move:
    """A quorum of a configuration commits e. If `excepted`, e is the fence of node n in a pair with `keeper`."""

    def acked(a: Expr, x: Expr) -> Expr:
        return Or(s.acked(a, x), And(excepted, a == n, x == e))

    def lowers(x: Expr) -> Expr:
        return And(prefix(x, e), Not(committed_by(s, x, term_of(e))))

    rival = s.dropper(e)
    return Move(
        [
            And(s.made(e), Not(s.counted(e)), decides(q, k, e)),
            And(is_recent(k, e), committed_by(s, k, term_of(e))),
            every([N], member(N, q), acked(N, e)),
            every([N], paired(N, config(e)), Or(is_change(e), acked(N, e))),
            Implies(excepted, And(k == config(e), paired(keeper, k), s.acked(keeper, e))),
            Implies(excepted, And(Not(s.sound(n)), Not(s.old(n, e)), prefix(e, s.log(n)))),
        ],
        dict(
            acked=acked,
            counted=put(s.counted, e, True),
            counted_in=put(s.counted_in, e, k),
            counted_by=put(s.counted_by, e, q),
            holder=lambda a, x: If(x == e, s.acked(a, e), s.holder(a, x)),
            excepted=put(s.excepted, e, excepted),
            keeper=put(s.keeper, e, keeper),
            committed=lambda x: Or(s.committed(x), prefix(x, e)),
            committer=lambda x: If(lowers(x), owner(e), s.committer(x)),
            doomed=lambda x: Or(s.doomed(x), lacks(x, e)),
            doom=lambda x: If(s.doomed(x), s.doom(x), e),
        ),
        [
            And(is_change(k), prefix(k, e)),
            # The lowest leader that lacks e would have been elected by a quorum that meets q.
            every([D], s.won(D), term(D) >= term_of(e), Or(prefix(e, s.tip(D)), dropped_by(s, e, term(D)))),
            every([E], committed_by(s, E, term_of(e)), Or(prefix(E, e), prefix(e, E))),
            every([E], s.committed(E), Or(prefix(E, e), prefix(e, E), dropped_by(s, e, term(s.committer(E))))),
            Implies(s.dropped(e), And(prefix(k, base(rival)), prefix(s.won_in(rival), e))),
            Implies(s.dropped(e), overlap(k, e, s.won_in(rival), base(rival))),
            every([N], s.dropped(e), s.acked(N, e), Not(s.voted(N, rival))),
            Implies(s.dropped(e), s.alone(rival)),
            Not(s.dropped(e)),
        ],
    )


def lose_entries(s: State, e: Expr) -> Move:
    """Node n loses its standing, and its entries after e."""
    return Move(
        [prefix(e, s.log(n))],
        dict(
            log=put(s.log, n, e),
            sound=put(s.sound, n, False),
            old=lambda a, x: If(a == n, s.made(x), s.old(a, x)),
            live=lambda x: And(s.live(x), who(x) != n),
        ),
    )


def lose_disk(s: State) -> Move:
    """Node n loses its disk. Nothing limits this move."""
    return Move([], lose_entries(s, root).changes | enter_term(s, 0).changes)


def catch_up(s: State) -> Move:
    """Node n holds e, which was appended after its loss of data, and committed in its own term."""
    return Move(
        [Not(s.old(n, e)), committed_by(s, e, term_of(e)), prefix(e, s.log(n))], dict(sound=put(s.sound, n, True))
    )


def moves(s: State) -> dict[str, Move]:
    """Returns all moves, with arbitrary parameters."""
    return {
        "enter a term": enter_term(s, t),
        "campaign": campaign(s),
        "vote": vote(s, c, flag),
        "win": win(s, flag),
        "append": append(s),
        "accept": accept(s, c),
        "acknowledge": acknowledge(s),
        "commit": commit(s, k, q, flag, v),
        "lose entries": lose_entries(s, e),
        "lose a disk": lose_disk(s),
        "catch up": catch_up(s),
    }
