"""Appends, snapshots, heartbeats and commits."""

import ahead
import rule
from logic import Condition, Expr, State, Step, every, put
from messages import Accepted, AcceptedProvisionally, AppendEntries
from messages import Heartbeat, InstallSnapshot, ReadIndex
from messages import ReadIndexReply, about, header, m, out, sender, sent_in, subject, to
from nodes import accepted_index
from rule import committed_by
from world import C, E, Flag, N, c, config, e, f, flag, g, index
from world import is_change, k, member, n, paired, prefix, previous, q, quorum, root
from world import t, term, term_of, who
from z3 import And, Const, If, Implies, Not, Or

from protocol.common import acceptances_count, acceptances_hold, answers, commit_unless, has_accepted, later, leads
from protocol.common import knows_committed, receives, runs_ahead, same_term, send, step


@step
def hand_out_to_apply(s: State) -> Step:
    """The node delivers its durable entries up to e while writes are pending. A restart may find them applied."""
    return Step(
        [runs_ahead(s), knows_committed(s), prefix(e, s.log(n))],
        [Condition("common::may_apply", "applied_before_term_is_durable", ahead.memory(s).now(n) == s.now(n))],
        dict(commit=put(s.commit, n, later(s.commit(n), e))),
        claims=[committed_by(s, e, s.now(n))],
    )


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
                "sending::send_log", "append_without_commit_index", AppendEntries.commit(out) == index(s.reached(c))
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

    It writes them only with `flag`, atomically with the commit index. A snapshot implies its commit index.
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
    claims = [
        And(s.won(about(m)), term(about(m)) == s.now(n), prefix(e, s.tip(about(m)))),
        # The node's entries up to f, followed by those of the message, are the leader's log up to e.
        Implies(is_append, prefix(f, e)),
        committed_by(s, g, s.now(n)),
        prefix(previous(config(e)), g),
        every([E], flag, prefix(E, s.log(n)), prefix(E, s.tip(about(m))), prefix(E, e)),
        Implies(flag, prefix(s.commit(n), e)),
    ]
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
                "log::plan_append", "prev_unchecked", Implies(is_append, term_of(f) == AppendEntries.prev_term(m))
            ),
            Condition("follower::on_append", "always_truncate", Implies(flag, Not(prefix(e, s.log(n))))),
            Condition("follower::on_append", "commit_no_min_lastnew", prefix(g, e)),
        ],
        dict(commit=put(s.commit, n, commit), stored=put(s.stored, n, If(flag, commit, s.stored(n)))),
        [lambda s: rule.accept(s, about(m)).only_if(flag, s), rule.acknowledge],
        claims,
        early=claims,
    )


@step
def write_in_steps(s: State) -> Step:
    """The node has accepted entries that it lacks, and has written only some of `Ready::steps`.

    Its log ends at e, anywhere from the truncation to the last entry. It has stored the commit index g, and
    knows that this log is committed up to f.
    """
    last, stored = AppendEntries.entries(m), later(s.stored(n), g)
    is_full = Const("is_full", Flag)
    return Step(
        [
            And(receives(s), AppendEntries(m), sent_in(m) >= s.now(n), Not(prefix(last, s.log(n)))),
            And(prefix(e, last), every([E], prefix(E, s.log(n)), prefix(E, last), prefix(E, e))),
            And(prefix(g, last), index(g) <= AppendEntries.commit(m), Implies(s.full(n), is_full)),
            And(prefix(f, e), index(f) <= AppendEntries.commit(m), Or(f == e, index(f) == AppendEntries.commit(m))),
            every([C], s.running(C), who(C) == n, s.won(C)),
        ],
        [
            Condition("steps::state_during_write", "steps_term_last", sent_in(m) == s.now(n)),
            Condition("steps::state_during_write", "steps_standing_early", Implies(is_full, s.full(n))),
            Condition("steps::steps", "steps_commit_first", prefix(g, e)),
            Condition(
                "steps::steps",
                "steps_change_before_commit",
                Or(prefix(config(e), s.log(n)), index(g) == AppendEntries.commit(m), reaches(g, config(e))),
            ),
        ],
        dict(
            commit=put(s.commit, n, later(s.commit(n), f)),
            stored=put(s.stored, n, stored),
            full=put(s.full, n, is_full),
        ),
        [lambda s: rule.accept(s, about(m)), rule.acknowledge],
        [
            And(s.won(about(m)), term(about(m)) == s.now(n), prefix(last, s.tip(about(m))), prefix(e, s.tip(about(m)))),
            And(committed_by(s, f, s.now(n)), prefix(g, f)),
            every([E], prefix(E, s.log(n)), prefix(E, s.tip(about(m))), prefix(E, e)),
            And(prefix(s.commit(n), e), prefix(s.stored(n), e)),
            And(
                *(
                    Implies(prefix(config(e), x), prefix(previous(config(e)), previous(config(x))))
                    for x in (last, s.log(n))
                )
            ),
            Or(s.torn(n), prefix(previous(config(e)), g), prefix(previous(config(e)), s.stored(n))),
            prefix(previous(config(e)), f),
        ],
    )


def reaches(a: Expr, b: Expr) -> Expr:
    """States that the log a has all entries before the entry b."""
    return every([E], prefix(E, b), E != b, prefix(E, a))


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
    claims = [Implies(s.full(n), prefix(subject(m), s.log(n))), f == subject(m), committed_by(s, e, s.now(n))]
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
        claims=claims,
        early=claims,
    )
