"""The steps of real nodes. Node n takes each step, as the candidate or leader of campaign c if it is one.

A step reads the message m, or one reply of each voter, and sends the message `out`. A node also sends to itself:
that is how its own vote and its own entries count only once they are durable.
"""

from collections.abc import Callable

import rule
from logic import Changes, Condition, Expr, Move, State, Step, every, put
from messages import Accepted, AcceptedProvisionally, AppendEntries, Call, Commit, Confirmation, Granted
from messages import Heartbeat, HeartbeatReply, InstallSnapshot, Kind, Message, Provisional, ReadIndex
from messages import ReadIndexReply, Refused, RequestVote, about, header, m, out, sender, sent_in, subject, to
from nodes import accepted_index, confirms
from rule import committed_by
from world import C, E, Flag, N, Node, V, are_neighbours, base, both, c, config, d, e, f, flag, g, index
from world import is_change, is_recent, k, member, n, owner, paired, prefix, previous, q, quorum, root, single
from world import t, term, term_of, v, who
from z3 import And, BoolVal, Const, Function, If, Implies, Not, Or

reply = Function("reply", Node, Message)
NO = BoolVal(False)
STEPS: dict[str, Callable[[State], Step]] = {}


def step(function: Callable[[State], Step]) -> Callable[[State], Step]:
    """Adds a step to the protocol."""
    STEPS[function.__name__.replace("_", " ")] = function
    return function


def send(s: State) -> Changes:
    """Puts `out` into the network."""
    return dict(sent=put(s.sent, out, True))


def resign(s: State) -> Changes:
    """Ends the node's campaign or leadership."""
    return dict(running=lambda x: And(s.running(x), who(x) != n))


def campaigns(s: State) -> Expr:
    """States that the node is a candidate."""
    return And(s.running(c), who(c) == n, Not(s.won(c)))


def leads(s: State) -> Expr:
    """States that the node is a leader."""
    return And(s.running(c), who(c) == n, s.won(c))


def receives(s: State, message: Expr = m) -> Expr:
    """States that a message to the node is in the network."""
    return And(s.sent(message), to(message) == n)


def replied(s: State) -> Expr:
    """States that the node has received the reply of voter N."""
    return And(receives(s, reply(N)), sender(reply(N)) == N)


def same_term(s: State, mutant: str) -> Condition:
    """Checks the term of m. For a higher one, the node enters that term first."""
    return Condition("term_gate::judge_lower", mutant, sent_in(m) == s.now(n))


def later(a: Expr, b: Expr) -> Expr:
    """Returns the later of two entries of one log."""
    return If(prefix(a, b), b, a)


# -- Faults


@step
def restart(s: State) -> Step:
    """The commit index falls back to the stored one, and full standing needs an entry to survive."""
    return Step(
        [],
        [Condition("start::new", "read_numbers_restart", Not(s.used(n, t)))],
        new_process(s)
        | dict(commit=put(s.commit, n, s.stored(n)), full=put(s.full, n, And(s.full(n), s.log(n) != root))),
    )


@step
def lose_the_disk(s: State) -> Step:
    """The node starts with a new seed, and with a storage that names no members."""
    is_full = Const("is_full", Flag)
    empty = dict(
        full=put(s.full, n, is_full),
        founding=put(s.founding, n, False),
        commit=put(s.commit, n, root),
        stored=put(s.stored, n, root),
    )
    return Step(
        [Not(s.used(n, t))],
        [Condition("start::new", "empty_node_has_full_standing", Not(is_full))],
        new_process(s) | empty,
        [rule.lose_disk],
    )


def new_process(s: State) -> Changes:
    """Starts the node with the seed t."""
    return resign(s) | dict(seed=put(s.seed, n, t), used=lambda a, x: Or(s.used(a, x), And(a == n, x == t)))


@step
def store_the_commit_index(s: State) -> Step:
    """A write that needn't be synced reaches the disk."""
    return Step([], [], dict(stored=put(s.stored, n, s.commit(n))))


# -- Elections


@step
def enter_a_term(s: State) -> Step:
    """Any message may cause this."""
    return Step([t > s.now(n)], [], resign(s), [lambda s: rule.enter_term(s, t)])


@step
def step_down(s: State) -> Step:
    """A candidate or leader gives up, for any reason."""
    return Step([], [], resign(s))


@step
def found(s: State) -> Step:
    """A founder gets full standing. That is safe at any time, so the proof doesn't rely on the other voters."""
    return Step(
        [], [Condition("roll_call::on_call", "joining_node_founds", s.founding(n))], dict(full=put(s.full, n, True))
    )


@step
def campaign(s: State) -> Step:
    """The node has applied configuration k."""
    return Step(
        [Not(s.begun(c)), who(c) == n, base(c) == s.log(n), is_change(k), prefix(k, s.commit(n))],
        [
            Condition("raft::change_role", "campaign_in_same_term", term(c) > s.now(n)),
            Condition("common::check_electable", "catching_up_campaigns", Or(s.full(n), s.founding(n))),
            Condition("election::may_campaign", "cc_campaign_unapplied", k == config(s.commit(n))),
        ],
        dict(running=lambda x: If(who(x) == n, x == c, s.running(x)), applied=put(s.applied, c, k)),
        [rule.campaign],
        [is_recent(k, base(c)), Not(s.won(c))],
    )


@step
def ask_for_a_vote(s: State) -> Step:
    """The candidate sends a request for a vote, or a roll call."""
    request = And(RequestVote(out), RequestVote.names("last", out, s.log(n)))
    call = And(Call(out), Call.names("last", out, s.log(n)), Call.candidate(out) == s.seed(n))
    return Step([campaigns(s), header(n, s.now(n), c), Or(request, call)], [], send(s))


def is_up_to_date(s: State, request: Kind) -> Expr:
    """Compares the candidate's log with that of a node with full standing."""
    its_term, own = request.last_term(m), s.log(n)
    return Implies(
        s.full(n), Or(its_term > term_of(own), And(its_term == term_of(own), request.last_index(m) >= index(own)))
    )


def answers(s: State, entry: Expr = root) -> Expr:
    """States that `out` is a reply to m."""
    return And(receives(s), header(n, s.now(n), about(m), entry), to(out) == sender(m))


@step
def vote(s: State) -> Step:
    """The node grants its vote."""
    return Step(
        [RequestVote(m), answers(s), Or(Granted(out), Provisional(out))],
        [
            same_term(s, "stale_vote_request_granted"),
            Condition("election::on_request", "vote_twice", every([V], s.vote(n, V), V == sender(m))),
            Condition("election::accepts_log", "uptodate_skipped", is_up_to_date(s, RequestVote)),
            Condition("standing::votes_fully", "forgetful_vote_counts", Implies(Granted(out), s.full(n))),
        ],
        send(s),
        [lambda s: rule.vote(s, about(m), Granted(out))],
    )


@step
def confirm_a_vote(s: State) -> Step:
    """The node answers a roll call. In the second round, a founder takes the step `found` first."""
    return Step(
        [Call(m), answers(s), Confirmation(out), Confirmation.candidate(out) == Call.candidate(m)],
        [
            Condition(
                "roll_call::on_call", "roll_call_without_vote", And(sent_in(m) == s.now(n), s.vote(n, sender(m)))
            ),
            Condition("roll_call::on_call", "roll_call_without_log_check", is_up_to_date(s, Call)),
            Condition("roll_call::on_call", "forgetful_confirmation_counts", Implies(confirms(out), s.full(n))),
        ],
        send(s),
        [lambda s: rule.vote(s, about(m), confirms(out))],
    )


@step
def win(s: State) -> Step:
    """The quorum q of configuration k has voted. With `flag`, the candidate uses the exception for a pair."""
    last, vote = config(s.log(n)), reply(N)
    has_vote = And(replied(s), Or(Granted(vote), Provisional(vote), Confirmation(vote)))
    counts = Or(N == n, And(has_vote, Or(Granted(vote), And(Confirmation(vote), confirms(vote)))))
    is_bound = And(paired(N, last), Not(flag))
    return Step(
        [
            campaigns(s),
            Or(k == s.applied(c), And(k == previous(s.applied(c)), Not(flag))),
            every([N], member(N, q), Or(N == n, has_vote)),
        ],
        [
            Condition("term_gate::judge_lower", "stale_vote_resp", every([N], has_vote, sent_in(vote) == s.now(n))),
            Condition(
                "candidate::on_enough_votes",
                "roll_call_skipped",
                every([N], has_vote, Or(s.founding(n), Confirmation(vote))),
            ),
            Condition(
                "roll_call::on_confirmation",
                "roll_call_of_other_candidate",
                every([N], has_vote, Confirmation(vote), Confirmation.candidate(vote) == s.seed(n)),
            ),
            Condition("candidate::count_votes", "provisional_minority", quorum(q, k)),
            Condition("candidate::count_votes", "provisional_votes_decide", every([N], member(N, q), Or(flag, counts))),
            Condition("promises::supports", "forgetful_quorum", Implies(flag, paired(n, k))),
            Condition("promises::supports", "consent_of_old_voters", Implies(flag, s.applied(c) == last)),
            Condition(
                "promises::supports", "previous_voters_despite_change", Or(k == s.applied(c), s.applied(c) == last)
            ),
            Condition("promises::supports", "pair_binds_no_candidate", every([N], is_bound, counts)),
            Condition(
                "election::take_office",
                "only_voter_leads_a_pair",
                every([N], is_bound, single(s.applied(c)), s.applied(c) == last),
            ),
        ],
        dict(reached=put(s.reached, c, s.commit(n))),
        [lambda s: rule.win(s, flag)],
        [every([N], has_vote, about(vote) == c), committed_by(s, s.applied(c), term(c))],
    )


@step
def commit_alone(s: State) -> Step:
    """A candidate finds the change e to a pair in its log. Its own disk is the quorum q."""
    return Step(
        [campaigns(s), e == config(s.log(n)), e != s.applied(c), paired(v, e), every([N], member(N, q), N == n)],
        [
            Condition(
                "election::take_office", "any_voter_commits_alone", And(single(s.applied(c)), quorum(q, s.applied(c)))
            )
        ],
        dict(commit=put(s.commit, n, later(s.commit(n), e))),
        [lambda s: commit_unless(s, committed_by(s, e, s.now(n)), previous(e))],
        [
            And(
                is_change(e),
                prefix(e, s.log(n)),
                s.made(e),
                term_of(e) <= s.now(n),
                s.applied(c) == previous(e),
                s.sound(n),
            )
        ],
    )


def commit_unless(s: State, is_done: Expr, configuration: Expr) -> Move:
    """Commits e by the quorum q."""
    return rule.commit(s, configuration, q, NO, n).only_if(Not(is_done), s)


@step
def tell_the_commit_index(s: State) -> Step:
    """The node refuses a vote, or sends a note to a voter that has refused."""
    refusal = And(Refused(out), Refused.names("commit", out, e), t == s.now(n))
    note = And(Commit(out), Commit.names("position", out, e), Commit.term(out) == s.now(n))
    return Step([e == If(leads(s), s.reached(c), s.commit(n)), header(n, t, c, e), Or(refusal, note)], [], send(s))


@step
def learn_the_commit_index(s: State) -> Step:
    """The node receives such a message, and e is its entry at that index."""
    return Step(
        [
            receives(s),
            Or(Refused(m), Commit(m)),
            prefix(e, s.log(n)),
            index(e) == If(Refused(m), Refused.commit_index(m), Commit.position_index(m)),
        ],
        [
            Condition(
                "election::learn_commit",
                "learn_commit_by_index",
                term_of(e) == If(Refused(m), Refused.commit_term(m), Commit.position_term(m)),
            ),
            Condition(
                "receive::step_note",
                "commit_learned_from_later_term",
                If(Refused(m), sent_in(m), Commit.term(m)) <= s.now(n),
            ),
        ],
        dict(commit=put(s.commit, n, later(s.commit(n), e))),
        claims=[e == subject(m)],
    )


# -- Replication


@step
def apply_a_change(s: State) -> Step:
    """A candidate or leader applies the change k."""
    return Step(
        [s.running(c), who(c) == n, is_change(k), prefix(s.applied(c), k), prefix(k, If(s.won(c), s.tip(c), s.log(n)))],
        [
            Condition(
                "raft::apply_conf_change",
                "uncommitted_change_applied",
                prefix(k, If(s.won(c), s.reached(c), s.commit(n))),
            )
        ],
        dict(applied=put(s.applied, c, k)),
    )


@step
def propose(s: State) -> Step:
    """The leader appends e. With `flag`, it is the fence for the request m."""
    return Step(
        [leads(s), rule.is_next(s), Implies(flag, And(s.sent(m), ReadIndex(m), Not(is_change(e))))],
        [Condition("reconfigure::admit", "cc_two_pending", Implies(is_change(e), s.applied(c) == config(s.tip(c))))],
        dict(fence=lambda x, y: Or(s.fence(x, y), And(flag, x == m, y == e))),
        [rule.append],
        [e != s.tip(c), config(s.tip(c)) == If(is_change(e), previous(e), config(e))],
    )


@step
def send_entries(s: State) -> Step:
    """The leader sends the entries after f, up to e."""
    return Step(
        [
            leads(s),
            prefix(f, e),
            prefix(e, s.tip(c)),
            header(n, s.now(n), c, f),
            AppendEntries(out),
            AppendEntries.names("prev", out, f),
            AppendEntries.entries(out) == e,
        ],
        [
            Condition(
                "replication::send_log", "append_without_commit_index", AppendEntries.commit(out) == index(s.reached(c))
            )
        ],
        send(s),
        claims=[prefix(previous(config(e)), s.reached(c))],
    )


@step
def send_a_snapshot(s: State) -> Step:
    """The leader sends its state as of e."""
    return Step(
        [
            leads(s),
            prefix(e, s.reached(c)),
            header(n, s.now(n), c, e),
            InstallSnapshot(out),
            InstallSnapshot.snapshot(out) == e,
        ],
        [],
        send(s),
    )


@step
def accept(s: State) -> Step:
    """The node stores a snapshot up to e, or the entries after its own entry f up to e. It commits up to g.

    It writes them only with `flag`. The write includes the commit index.
    """
    is_append, commit = AppendEntries(m), later(s.commit(n), g)
    append = And(
        is_append,
        e == AppendEntries.entries(m),
        prefix(f, s.log(n)),
        index(f) == AppendEntries.prev_index(m),
        index(g) <= AppendEntries.commit(m),
        Or(g == e, index(g) == AppendEntries.commit(m)),
    )
    snapshot = And(InstallSnapshot(m), e == InstallSnapshot.snapshot(m), g == e)
    return Step(
        [
            receives(s),
            Or(append, snapshot),
            Or(flag, prefix(e, s.log(n))),
            every([C], s.running(C), who(C) == n, s.won(C)),
        ],
        [
            same_term(s, "stale_append_accepted"),
            Condition(
                "log::plan_replacement", "prev_unchecked", Implies(is_append, term_of(f) == AppendEntries.prev_term(m))
            ),
            Condition("follower::on_append", "always_truncate", Implies(flag, Not(prefix(e, s.log(n))))),
            Condition("follower::on_append", "commit_no_min_lastnew", prefix(g, e)),
        ],
        dict(commit=put(s.commit, n, commit), stored=put(s.stored, n, If(flag, commit, s.stored(n)))),
        [lambda s: rule.accept(s, about(m)).only_if(flag, s), rule.acknowledge],
        [
            And(s.won(about(m)), term(about(m)) == s.now(n), prefix(e, s.tip(about(m)))),
            # The node's entries up to f, followed by those of the message, are the leader's log up to e.
            Implies(is_append, prefix(f, e)),
            committed_by(s, g, s.now(n)),
            prefix(previous(config(e)), g),
            every([E], flag, prefix(E, s.log(n)), prefix(E, s.tip(about(m))), prefix(E, e)),
            Implies(flag, prefix(s.commit(n), e)),
        ],
    )


@step
def acknowledge(s: State) -> Step:
    """The node tells its leader that its log is durable up to e."""
    matches = Or(
        And(AppendEntries(m), e == AppendEntries.entries(m)), prefix(e, s.commit(n)), term_of(s.log(n)) == s.now(n)
    )
    return Step(
        [
            Or(AppendEntries(m), InstallSnapshot(m), ReadIndexReply(m)),
            sent_in(m) == s.now(n),
            answers(s, e),
            Or(Accepted(out), AcceptedProvisionally(out)),
            accepted_index(out) == index(e),
        ],
        [
            Condition("outbox::push", "ack_before_persist", prefix(e, s.log(n))),
            Condition("follower::on_append", "ack_last_index", matches),
            Condition(
                "standing::acceptance", "forgetful_acceptance_counts", Implies(Accepted(out), Or(s.full(n), leads(s)))
            ),
        ],
        send(s),
        claims=[And(s.won(about(m)), term(about(m)) == s.now(n)), prefix(e, s.tip(about(m)))],
    )


def has_accepted(s: State) -> Expr:
    """States that voter N has accepted the log up to e, in some term and with any standing."""
    return And(
        replied(s), Or(Accepted(reply(N)), AcceptedProvisionally(reply(N))), accepted_index(reply(N)) >= index(e)
    )


def acceptances_count(s: State) -> list[Condition]:
    """Checks the acceptances that a leader counts."""
    return [
        Condition(
            "term_gate::judge_lower", "stale_ack_counted", every([N], has_accepted(s), sent_in(reply(N)) == s.now(n))
        ),
        Condition(
            "progress::counted_match", "provisional_acceptances_commit", every([N], has_accepted(s), Accepted(reply(N)))
        ),
    ]


def acceptances_hold(s: State) -> list[Expr]:
    """Claims that the counted acceptances are promises to keep e."""
    return [
        And(s.made(e), owner(e) == c, e != root, s.now(n) == term(c), committed_by(s, s.applied(c), term(c))),
        is_recent(s.applied(c), e),
        every([N], has_accepted(s), prefix(e, subject(reply(N)))),
        every([N], has_accepted(s), s.acked(N, e)),
    ]


@step
def commit(s: State) -> Step:
    """The leader raises its commit index to e, which the voters q have accepted."""
    return Step(
        [leads(s), prefix(s.reached(c), e), prefix(e, s.tip(c)), every([N], member(N, q), has_accepted(s))],
        [
            *acceptances_count(s),
            Condition("majority::committed_index", "commit_by_minority", quorum(q, s.applied(c))),
            Condition("replication::maybe_commit", "figure_eight", term_of(e) == s.now(n)),
            Condition(
                "reconfigure::limit_to_pair",
                "pair_binds_no_commit",
                every([N], paired(N, config(e)), Or(is_change(e), has_accepted(s))),
            ),
        ],
        dict(reached=put(s.reached, c, e)),
        [lambda s: commit_unless(s, committed_by(s, e, term(c)), s.applied(c))],
        acceptances_hold(s),
    )


@step
def send_a_heartbeat(s: State) -> Step:
    """The match index e is zero, or that of the acceptance m. Its term is zero if the leader has compacted it."""
    accepted = And(
        receives(s),
        Or(Accepted(m), AcceptedProvisionally(m)),
        sender(m) == to(out),
        sent_in(m) == s.now(n),
        accepted_index(m) == index(e),
    )
    return Step(
        [
            leads(s),
            prefix(e, s.tip(c)),
            Or(e == root, accepted),
            header(n, s.now(n), c, e),
            Heartbeat(out),
            Heartbeat.match_position_index(out) == index(e),
            Heartbeat.match_position_term(out) == If(flag, term_of(e), 0),
            Heartbeat.commit(out) <= index(s.reached(c)),
            Heartbeat.context_round(out) == t,
            t >= s.round(c),
        ],
        [
            Condition(
                "replication::broadcast_heartbeat", "heartbeat_commit_unbounded", Heartbeat.commit(out) <= index(e)
            )
        ],
        send(s) | dict(round=put(s.round, c, t)),
        claims=[Or(e == root, And(about(m) == c, e == subject(m)))],
    )


@step
def commit_by_heartbeat(s: State) -> Step:
    """The node's entry at the match index is f, and that at the commit index is e."""
    its_term = Heartbeat.match_position_term(m)
    return Step(
        [
            receives(s),
            Heartbeat(m),
            sent_in(m) == s.now(n),
            prefix(e, f),
            prefix(f, s.log(n)),
            index(f) == Heartbeat.match_position_index(m),
            index(e) == Heartbeat.commit(m),
        ],
        [
            Condition("log::missing", "data_loss_by_length_only", Or(its_term == 0, its_term == term_of(f))),
            Condition("follower::on_heartbeat", "heartbeat_of_unknown_term_commits", Or(its_term != 0, s.full(n))),
        ],
        dict(commit=put(s.commit, n, later(s.commit(n), e))),
        claims=[Implies(s.sound(n), prefix(subject(m), s.log(n))), f == subject(m), committed_by(s, e, s.now(n))],
    )


# -- Catching up


@step
def ask_to_catch_up(s: State) -> Step:
    """The request has no term."""
    is_honest = Implies(ReadIndex.context_is_founder(out), s.founding(n))
    return Step(
        [header(n, 0), ReadIndex(out), ReadIndex.id(out) == s.seed(n)],
        [Condition("standing::is_founder", "joining_node_asks_as_founder", is_honest)],
        send(s),
    )


def answers_request(s: State) -> Expr:
    """States that the leader answers the request m with its entry e."""
    return And(
        leads(s),
        s.sent(m),
        ReadIndex(m),
        sender(m) != n,
        prefix(e, s.tip(c)),
        owner(e) == c,
        header(n, s.now(n), c, e),
        to(out) == sender(m),
        ReadIndexReply(out),
        ReadIndexReply.id(out) == ReadIndex.id(m),
        ReadIndexReply.index(out) == index(e),
    )


@step
def answer_a_request(s: State) -> Step:
    """The fence is committed, or the request is that of a founder."""
    return Step(
        [answers_request(s)],
        [
            Condition("catch_up::on_catch_up", "fence_of_other_incarnation", s.fence(m, e)),
            Condition(
                "catch_up::may_answer",
                "fence_not_secured",
                Or(prefix(e, s.reached(c)), ReadIndex.context_is_founder(m)),
            ),
        ],
        send(s),
    )


@step
def answer_early(s: State) -> Step:
    """The quorum q of configuration k holds the fence. With `flag`, the leader uses the exception for a pair."""
    return Step(
        [
            answers_request(s),
            s.fence(m, e),
            prefix(s.reached(c), e),
            Or(k == s.applied(c), k == previous(s.applied(c))),
            Or(flag, And(quorum(q, k), every([N], member(N, q), has_accepted(s)))),
        ],
        [
            *acceptances_count(s),
            Condition(
                "catch_up::may_answer",
                "fence_ignores_pending_change",
                Or(s.applied(c) == config(e), And(k == s.applied(c), Not(flag))),
            ),
            Condition(
                "promises::supports",
                "previous_voters_of_a_pair",
                every([N], paired(N, config(e)), Or(flag, has_accepted(s))),
            ),
            Condition(
                "catch_up::may_answer",
                "learner_of_pair_catches_up_early",
                Implies(flag, paired(sender(m), s.applied(c))),
            ),
            Condition(
                "promises::supports",
                "fence_of_pair_not_durable",
                every([N], flag, N == n, And(paired(N, s.applied(c)), has_accepted(s))),
            ),
        ],
        send(s),
        [lambda s: commit_unless(s, Or(flag, committed_by(s, e, term(c))), k)],
        acceptances_hold(s),
    )


@step
def catch_up(s: State) -> Step:
    """The node has its answer. Only the proof knows the fence e."""
    is_early = And(Not(s.sound(n)), Not(committed_by(s, e, term_of(e))))
    return Step(
        [receives(s), ReadIndexReply(m), sent_in(m) == s.now(n), e == subject(m)],
        [
            Condition("catch_up::on_reply", "answer_to_other_incarnation", ReadIndexReply.id(m) == s.seed(n)),
            Condition("catch_up::ask_or_finish", "fence_of_any_term", term_of(s.log(n)) == s.now(n)),
            Condition("catch_up::ask_or_finish", "full_standing_early", index(s.log(n)) >= ReadIndexReply.index(m)),
        ],
        dict(full=put(s.full, n, True)),
        [
            lambda s: rule.commit(s, config(e), both(config(e)), BoolVal(True), sender(m)).only_if(is_early, s),
            lambda s: rule.catch_up(s).only_if(Not(s.sound(n)), s),
            rule.acknowledge,
        ],
        [
            And(s.made(e), e != root, term_of(e) == s.now(n), prefix(e, s.log(n))),
            Or(s.sound(n), Not(s.old(n, e))),
        ],
    )


# -- Reads


@step
def begin_a_read(s: State) -> Step:
    """The read index is the leader's commit index, and d is any other leader."""
    is_stale = And(s.won(d), Not(prefix(s.reached(d), s.reached(c))))
    return Step(
        [leads(s)],
        [
            Condition("read_index::read", "ri_before_term_commit", term_of(s.reached(c)) == s.now(n)),
            Condition("read_index::confirm", "read_joins_old_round", t > s.round(c)),
        ],
        dict(awaited=put(s.awaited, c, t), stale=put(s.stale, c, is_stale), answered=put(s.answered, c, False)),
        claims=[prefix(base(c), s.reached(c))],
    )


@step
def answer_a_heartbeat(s: State) -> Step:
    """The reply doesn't wait for the disk, so the stored term may be lower."""
    return Step(
        [
            receives(s),
            Heartbeat(m),
            header(n, sent_in(m), about(m)),
            HeartbeatReply(out),
            HeartbeatReply.context_round(out) == Heartbeat.context_round(m),
        ],
        [
            Condition("term_gate::judge_lower", "stale_heartbeat_accepted", s.now(n) <= sent_in(m)),
            Condition(
                "common::answer_heartbeat",
                "forgetful_heartbeat_reply",
                Or(s.full(n), HeartbeatReply.context_is_provisional(out)),
            ),
        ],
        send(s),
        claims=[refuses(s, about(m))],
    )


def refuses(s: State, leader: Expr) -> Expr:
    """Claims that the node, if it is sound, didn't elect the heir of a leader."""
    return Not(And(s.ended(leader), s.sound(n), member(n, s.voters(s.heir(leader)))))


@step
def confirm_a_read(s: State) -> Step:
    """The voters q have answered heartbeats."""
    other, heir = And(member(N, q), N != n), s.heir(c)
    return Step(
        [leads(s), every([N], other, And(replied(s), HeartbeatReply(reply(N))))],
        [
            Condition("read_index::release_confirmed", "read_confirmed_by_one", quorum(q, s.applied(c))),
            Condition(
                "term_gate::judge_lower", "stale_round_counted", every([N], other, sent_in(reply(N)) == s.now(n))
            ),
            Condition(
                "read_index::release_confirmed",
                "earlier_round_confirms",
                every([N], other, HeartbeatReply.context_round(reply(N)) >= s.awaited(c)),
            ),
            Condition(
                "progress::answers_fully",
                "provisional_reply_confirms",
                every([N], other, Not(HeartbeatReply.context_is_provisional(reply(N)))),
            ),
        ],
        dict(answered=put(s.answered, c, True)),
        claims=[
            refuses(s, c),
            Implies(s.ended(c), And(prefix(s.applied(c), base(heir)), prefix(s.won_in(heir), s.tip(c)))),
            Implies(
                s.ended(c),
                And(
                    is_change(s.applied(c)),
                    is_change(s.won_in(heir)),
                    quorum(s.voters(heir), s.won_in(heir)),
                    are_neighbours(s.applied(c), s.won_in(heir)),
                ),
            ),
        ],
    )
