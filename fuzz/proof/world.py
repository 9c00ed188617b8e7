"""The things that never change: the tree of entries, campaigns, and the quorums of each configuration.

Entries form a tree, and a log is its last entry. The properties of every entry and campaign are fixed in advance,
and a step only brings one into being. A configuration is the entry that changed the voters, or the root.
"""

from logic import Expr, every
from z3 import And, BoolSort, Const, Consts, DeclareSort, ForAll, Function, Implies, IntSort, MultiPattern, Not, Or

Node, Quorum, Entry, Campaign = (DeclareSort(name) for name in ("Node", "Quorum", "Entry", "Campaign"))
Flag, Number = BoolSort(), IntSort()

# Bound variables are upper case, and the parameters of a step are lower case.
N, V, W, n, v = Consts("N V W n v", Node)
E, F, G, e, f, g, k = Consts("E F G e f g k", Entry)
C, D, c, d = Consts("C D c d", Campaign)
P, Q, q = Consts("P Q q", Quorum)
t, flag = Const("t", Number), Const("flag", Flag)

root = Const("root", Entry)  # The empty log.
prefix = Function("prefix", Entry, Entry, Flag)
index = Function("index", Entry, Number)
owner = Function("owner", Entry, Campaign)  # The campaign whose winner appends the entry.

who = Function("who", Campaign, Node)
term = Function("term", Campaign, Number)
base = Function("base", Campaign, Entry)  # The candidate's log.

is_change = Function("is_change", Entry, Flag)  # The entry changes the voters, or would unless it is cancelled.
config = Function("config", Entry, Entry)  # The last configuration of a log.
previous = Function("previous", Entry, Entry)  # The configuration before a configuration.
quorum = Function("quorum", Quorum, Entry, Flag)
# A majority of the outgoing voters, or of all voters but the newest one.
fallback = Function("fallback", Quorum, Entry, Flag)
member = Function("member", Node, Quorum, Flag)
shared = Function("shared", Quorum, Quorum, Node)
paired = Function("paired", Node, Entry, Flag)  # The configuration is a pair with this voter.
names_pair = Function("names_pair", Node, Entry, Flag)  # The change leads to such a pair, unless it is cancelled.
both = Function("both", Entry, Quorum)
single = Function("single", Entry, Flag)  # The configuration has one voter.


def term_of(entry: Expr) -> Expr:
    """Returns the term of an entry."""
    return term(owner(entry))


def is_recent(configuration: Expr, log: Expr) -> Expr:
    """States that a configuration is one of the last two in a log."""
    return Or(configuration == config(log), configuration == previous(config(log)))


def decides(voters: Expr, configuration: Expr, log: Expr) -> Expr:
    """States that the voters are a quorum of a configuration, or a fallback quorum of the last one in a log."""
    return Or(quorum(voters, configuration), And(fallback(voters, configuration), configuration == config(log)))


def are_neighbours(a: Expr, b: Expr) -> Expr:
    """States that two configurations are at most one change apart."""
    return Or(a == b, a == previous(b), b == previous(a))


def lacks(campaign: Expr, entry: Expr) -> Expr:
    """States that an entry of an earlier term isn't in the candidate's log."""
    return And(term_of(entry) < term(campaign), Not(prefix(entry, base(campaign))))


def axiom(variables: list[Expr], triggers: list[Expr], formula: Expr) -> Expr:
    """States a formula for all values. The solver tries those for which it has met the triggers."""
    return ForAll(variables, formula, patterns=[MultiPattern(*triggers) if triggers[1:] else triggers[0]])


AXIOMS = {
    "root": And(term_of(root) == 0, base(owner(root)) == root, is_change(root)),
    "terms": every([C], term(C) >= 0),
    "reflexive": axiom([E, F], [prefix(E, F)], Implies(Or(E == F, E == root), prefix(E, F))),
    "least": every([E], prefix(E, root), E == root),
    "antisymmetric": axiom([E, F], [prefix(E, F), prefix(F, E)], Implies(And(prefix(E, F), prefix(F, E)), E == F)),
    "transitive": axiom(
        [E, F, G], [prefix(E, F), prefix(F, G)], Implies(And(prefix(E, F), prefix(F, G)), prefix(E, G))
    ),
    "tree": axiom(
        [E, F, G],
        [prefix(E, G), prefix(F, G)],
        Implies(And(prefix(E, G), prefix(F, G)), Or(prefix(E, F), prefix(F, E))),
    ),
    "indexes": axiom([E, F], [index(E), index(F)], Implies(And(prefix(E, F), E != F), index(E) < index(F))),
    "config": axiom(
        [E], [config(E)], And(prefix(config(E), E), is_change(config(E)), is_change(E) == (config(E) == E))
    ),
    "last config": axiom(
        [E, F], [is_change(E), config(F)], Implies(And(is_change(E), prefix(E, F)), prefix(E, config(F)))
    ),
    "previous": axiom(
        [E], [previous(E)], And(prefix(previous(E), E), is_change(previous(E)), Or(E == root, previous(E) != E))
    ),
    "last previous": axiom(
        [E, F],
        [is_change(E), previous(F)],
        Implies(And(is_change(E), prefix(E, F), E != F), prefix(E, previous(F))),
    ),
    # These two are all that the proof needs of single and joint changes.
    "quorums meet": axiom(
        [P, Q, E, F],
        [quorum(P, E), quorum(Q, F)],
        Implies(
            And(quorum(P, E), quorum(Q, F), is_change(E), is_change(F), are_neighbours(E, F)),
            And(member(shared(P, Q), P), member(shared(P, Q), Q)),
        ),
    ),
    "fallbacks meet": every(
        [P, Q, E],
        is_change(E),
        fallback(P, E),
        Or(fallback(Q, E), quorum(Q, E), quorum(Q, previous(E))),
        And(member(shared(P, Q), P), member(shared(P, Q), Q)),
    ),
    "a pair has no fallback": every([N, E, Q], paired(N, E), Not(fallback(Q, E))),
    "a pair needs both": every([N, E, Q], paired(N, E), quorum(Q, E), member(N, Q)),
    "both are enough": every([N, E], paired(N, E), quorum(both(E), E)),
    "a pair has two": every([N, V, W, E], paired(N, E), paired(V, E), member(W, both(E)), Or(N == V, W == N, W == V)),
}
