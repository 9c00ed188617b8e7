"""How a node regains full standing."""

import rule
from logic import Condition, Expr, State, Step, every, put
from messages import ReadIndex
from messages import ReadIndexReply, header, m, out, sender, sent_in, subject, to
from rule import committed_by
from world import N, both, c, config, e, fallback, flag, index
from world import k, member, n, owner, paired, prefix, q, quorum, root
from world import term, term_of
from z3 import And, BoolVal, If, Implies, Not, Or

from protocol.common import acceptances_count, acceptances_hold, commit_unless, has_accepted, leads, receives, send
from protocol.common import fallback_ends, step


@step
def ask_to_catch_up(s: State) -> Step:
    """The request has no term, and depends on nothing that the node writes."""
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
            k == s.applied(c),
            Or(flag, And(Or(quorum(q, k), fallback(q, k)), every([N], member(N, q), has_accepted(s)))),
        ],
        [
            *acceptances_count(s),
            *fallback_ends(s, e, flag),
            Condition("catch_up::may_answer", "fence_ignores_pending_change", Implies(flag, s.applied(c) == config(e))),
            Condition(
                "promises::supports",
                "pair_binds_no_candidate",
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
    """The node has its answer. It stores its commit index with its standing. Only the proof knows the fence e."""
    is_early = And(Not(s.sound(n)), Not(committed_by(s, e, term_of(e))))
    in_pair = rule.commit(s, config(e), both(config(e)), BoolVal(True), sender(m))
    no_leader_lacks = [And(*in_pair.guard), *in_pair.lemmas]
    claims = [And(s.made(e), e != root, term_of(e) == s.now(n), prefix(e, s.log(n))), Or(s.sound(n), Not(s.old(n, e)))]
    return Step(
        [receives(s), ReadIndexReply(m), sent_in(m) == s.now(n), e == subject(m)],
        [
            Condition("catch_up::on_reply", "answer_to_other_incarnation", ReadIndexReply.id(m) == s.seed(n)),
            Condition("catch_up::ask_or_finish", "fence_of_any_term", term_of(s.log(n)) == s.now(n)),
            Condition("catch_up::ask_or_finish", "full_standing_early", index(s.log(n)) >= ReadIndexReply.index(m)),
        ],
        dict(
            full=put(s.full, n, True),
            last_fence=put(s.last_fence, n, If(s.sound(n), s.last_fence(n), e)),
            stored=put(s.stored, n, If(s.torn(n), s.commit(n), s.stored(n))),
            torn=put(s.torn, n, False),
        ),
        [
            lambda s: in_pair.only_if(is_early, s),
            lambda s: rule.catch_up(s).only_if(Not(s.sound(n)), s),
            rule.acknowledge,
        ],
        claims,
        early=[*claims, *(Implies(is_early, it) for it in no_leader_lacks)],
    )
