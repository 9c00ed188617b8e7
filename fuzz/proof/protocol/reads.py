"""Reads that a quorum confirms."""

import ahead
from logic import Condition, Expr, State, Step, every, put
from messages import Heartbeat, HeartbeatReply
from messages import about, header, m, out, sent_in
from rule import overlap
from world import N, base, c, d, decides
from world import is_change, member, n, prefix, q, quorum
from world import t, term_of
from z3 import And, Implies, Not, Or

from protocol.common import leads, receives, replied, reply, runs_ahead, send, step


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
    """The reply doesn't wait for the disk, so the term and the standing are those in memory."""
    seen = ahead.memory(s)
    return Step(
        [
            runs_ahead(s),
            receives(s),
            Heartbeat(m),
            header(n, sent_in(m), about(m)),
            HeartbeatReply(out),
            HeartbeatReply.context_round(out) == Heartbeat.context_round(m),
        ],
        [
            Condition("term_gate::judge_lower", "stale_heartbeat_accepted", seen.now(n) <= sent_in(m)),
            Condition(
                "common::answer_heartbeat",
                "forgetful_heartbeat_reply",
                Or(seen.full(n), HeartbeatReply.context_is_provisional(out)),
            ),
        ],
        send(s),
        claims=[Implies(seen.full(n), refuses(s, about(m)))],
    )


def refuses(s: State, leader: Expr) -> Expr:
    """Claims that the node didn't elect the heir of a leader."""
    return Not(And(s.ended(leader), member(n, s.voters(s.heir(leader)))))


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
                    decides(s.voters(heir), s.won_in(heir), base(heir)),
                    overlap(s.applied(c), s.tip(c), s.won_in(heir), base(heir)),
                ),
            ),
        ],
    )
