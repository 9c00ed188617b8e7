"""The list of steps, and the formulas that several steps share."""

from collections.abc import Callable

import ahead
import rule
from logic import Changes, Condition, Expr, Move, State, Step, every, put
from messages import Accepted, AcceptedProvisionally
from messages import Message
from messages import about, header, m, out, sender, sent_in, subject, to
from nodes import accepted_index
from rule import committed_by
from world import N, Node, c, config, e, index
from world import is_recent, n, owner, prefix, q, quorum, root
from world import term, who
from z3 import And, BoolVal, Function, If, Not, Or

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


def answers(s: State, entry: Expr = root) -> Expr:
    """States that `out` is a reply to m."""
    return And(receives(s), header(n, s.now(n), about(m), entry), to(out) == sender(m))


def runs_ahead(s: State) -> Expr:
    """States all that is known about `ahead.memory`."""
    return And(*ahead.invariant(s, ahead.memory(s)).values())


def knows_committed(s: State) -> Expr:
    """States that the node's commit index in memory covers e."""
    return Or(prefix(e, ahead.memory(s).commit(n)), And(leads(s), prefix(e, s.reached(c))))


def fallback_ends(s: State, log: Expr, is_exception: Expr) -> list[Condition]:
    """Checks that q is an ordinary quorum if the log holds a change that isn't applied."""
    holds = Or(is_exception, quorum(q, s.applied(c)), s.applied(c) == config(log))
    return [Condition("promises::supports", "previous_voters_despite_change", holds)]


def commit_unless(s: State, is_done: Expr, configuration: Expr) -> Move:
    """Commits e by the quorum q."""
    return rule.commit(s, configuration, q, NO, n).only_if(Not(is_done), s)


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
            "promises::counted_match", "provisional_acceptances_commit", every([N], has_accepted(s), Accepted(reply(N)))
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
