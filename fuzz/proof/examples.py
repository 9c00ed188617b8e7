"""Searches small worlds for a state that satisfies the whole invariant and some more formulas."""

import re
from functools import cache
from itertools import product

from logic import Expr, as_text
from obligations import NODES, RULE
from world import AXIOMS
from z3 import And, Context, EnumSort, SimpleSolver, is_and, is_not, is_quantifier, parse_smt2_string, sat
from z3 import substitute_vars

# z3's count of its own work for one search.
LIMIT = 20_000_000
SORTS = ("Node", "Quorum", "Entry", "Campaign", "Message")
SIZES = [(2, 2, 2, 2, 2), (2, 2, 3, 3, 3), (3, 3, 4, 3, 3)]


class World:
    """A solver for which each sort has only a few values."""

    def __init__(self, sizes: tuple[int, ...]) -> None:
        self.context = Context()
        self.sorts: dict[str, Expr] = {}
        self.values: dict[str, list[Expr]] = {}
        for name, size in zip(SORTS, sizes, strict=True):
            self.sorts[name], self.values[name] = EnumSort(name, [f"{name}{at}" for at in range(size)], self.context)
        self.solver = SimpleSolver(ctx=self.context)
        self.solver.set(rlimit=LIMIT)
        self.add(list((AXIOMS | RULE | NODES).values()))

    def add(self, formulas: list[Expr]) -> None:
        """Asserts the formulas with the sorts of this world."""
        text = re.sub(r"\(declare-sort .*", "", as_text(formulas))
        self.solver.add(*map(self.expand, parse_smt2_string(text, sorts=self.sorts, ctx=self.context)))

    def expand(self, formula: Expr) -> Expr:
        """Replaces the outer quantifiers by all their cases, which the solver handles much faster."""
        if is_quantifier(formula) and formula.is_forall():
            values = [self.values[formula.var_sort(at).name()] for at in reversed(range(formula.num_vars()))]
            return And([substitute_vars(formula.body(), *case) for case in product(*values)])
        if is_and(formula) or is_not(formula):
            return formula.decl()(*map(self.expand, formula.children()))
        return formula

    def allows(self, formulas: list[Expr]) -> bool:
        """Returns whether the solver finds a state in which the formulas hold too."""
        self.solver.push()
        self.add(formulas)
        result = self.solver.check()
        self.solver.pop()
        return bool(result == sat)


world_of = cache(World)


def has_example(formulas: list[Expr]) -> bool:
    """Tries the worlds in turn, the smallest first."""
    return any(world_of(sizes).allows(formulas) for sizes in SIZES)
