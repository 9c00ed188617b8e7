"""A follower finishes the leader's count with its own acceptance. That is the move `commit`, as on the leader."""

import ahead
import rule
from logic import Condition, State, Step, every, put
from messages import Precommit, about, backers, header, m, out, sent_in, subject, to
from rule import committed_by
from world import N, c, config, e, index, member, n, prefix, q, quorum, root, term, term_of
from z3 import And, Implies, Not

from protocol.common import NO, acceptances_count, acceptances_hold, has_accepted, later, leads, receives, runs_ahead
from protocol.common import send, step


@step
def precommit(s: State) -> Step:
    """The leader precommits its entry e. All voters q but the receiver have accepted it."""
    return Step(
        [
            leads(s),
            And(prefix(s.reached(c), e), prefix(e, s.tip(c)), term_of(e) == s.now(n)),
            every([N], member(N, q), N != to(out), has_accepted(s)),
            header(n, s.now(n), c, e),
            Precommit(out),
            Precommit.index(out) == index(e),
            backers(out) == q,
        ],
        [
            *acceptances_count(s),
            Condition("precommit::index_with", "precommit_by_minority", quorum(q, s.applied(c))),
            Condition("precommit::may_precommit", "precommit_despite_change", s.applied(c) == config(s.tip(c))),
        ],
        send(s) | dict(precommitted=put(s.precommitted, c, later(s.precommitted(c), e))),
        claims=[*acceptances_hold(s), config(e) == s.applied(c), prefix(s.precommitted(c), s.tip(c))],
    )


@step
def complete_a_precommit(s: State) -> Step:
    """The node has a precommit, and e is in its memory's log. The step acts on the disk, which has accepted e."""
    leader, is_done = about(m), committed_by(s, e, s.now(n))
    return Step(
        [runs_ahead(s), receives(s), Precommit(m), prefix(e, ahead.memory(s).log(n)), e != root],
        [
            Condition("term_gate::judge_lower", "stale_heartbeat_accepted", sent_in(m) == s.now(n)),
            Condition("precommit::complete", "commit_beyond_precommit", index(e) <= Precommit.index(m)),
            Condition("precommit::complete", "precommit_of_any_entry", term_of(e) == s.now(n)),
            Condition("precommit::complete", "precommit_before_persist", prefix(e, s.log(n))),
            Condition("precommit::on_acceptance", "forgetful_node_completes", s.full(n)),
        ],
        dict(
            commit=put(s.commit, n, later(s.commit(n), e)),
            completed=put(s.completed, leader, later(s.completed(leader), e)),
        ),
        [lambda s: rule.commit(s, config(e), backers(m), NO, n).only_if(Not(is_done), s)],
        [
            And(s.made(e), s.won(leader), term(leader) == s.now(n), prefix(e, s.tip(leader))),
            prefix(e, subject(m)),
            Implies(Not(is_done), config(e) == config(subject(m))),
            every([N], member(N, backers(m)), s.acked(N, e)),
        ],
    )
