"""States and steps of a transition system, as formulas for z3."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from z3 import And, ForAll, Function, If, Implies, SimpleSolver

# z3 has no type annotations.
Expr = Any
Changes = dict[str, Callable[..., Expr]]
Clauses = dict[str, Expr]


class State:
    """The variables of a system. Each is a function, for example from a node to its term."""

    def __init__(self, variables: Changes) -> None:
        self.variables = variables

    def __getattr__(self, name: str) -> Callable[..., Expr]:
        return self.variables[name]

    def after(self, changes: Changes) -> "State":
        """Returns this state with some variables replaced."""
        assert changes.keys() <= self.variables.keys(), changes.keys() - self.variables.keys()
        return State(self.variables | changes)


@dataclass
class Move:
    """A step of the rule: if `guard` holds, the state may change in this way."""

    guard: list[Expr]
    changes: Changes
    # Facts that follow from the guard and the invariant. Each is proved, and then helps to prove the rest.
    lemmas: list[Expr] = field(default_factory=list)

    def only_if(self, condition: Expr, s: State) -> "Move":
        """Returns a move that does nothing unless `condition` holds."""

        def choose(name: str) -> Callable[..., Expr]:
            return lambda *key: If(condition, self.changes[name](*key), s.variables[name](*key))

        return Move([Implies(condition, part) for part in self.guard], {name: choose(name) for name in self.changes})


@dataclass
class Condition:
    """A check that a node makes, with the function that makes it and the mutant that leaves it out."""

    function: str
    mutant: str
    formula: Expr


@dataclass
class Step:
    """A step of a node."""

    # The meaning of the step's parameters, and the fields of the message that it sends.
    given: list[Expr]
    conditions: list[Condition] = field(default_factory=list)
    changes: Changes = field(default_factory=dict)
    # The moves of the rule that the step makes. Their guards are proved, not assumed.
    moves: list[Callable[[State], Move]] = field(default_factory=list)
    # Facts that are proved about the step, and then help to prove the rest.
    claims: list[Expr] = field(default_factory=list)
    # The claims for taking the step in memory, ahead of the disk: see ahead.py.
    early: list[Expr] = field(default_factory=list)

    def premises(self) -> list[Expr]:
        """Returns everything that holds if the step happens."""
        return self.given + [condition.formula for condition in self.conditions]


def as_text(formulas: Iterable[Expr]) -> str:
    """Returns the formulas in SMT-LIB's language."""
    solver = SimpleSolver()
    solver.add(And(*formulas))
    return str(solver.to_smt2())


def declare(**signatures: Sequence[Expr]) -> Changes:
    """Returns an arbitrary function for each signature."""
    return {name: Function(name, *sorts) for name, sorts in signatures.items()}


def every(variables: list[Expr], *parts: Expr) -> Expr:
    """States that the last part follows from the others, for all values of the variables."""
    return ForAll(variables, Implies(And(*parts[:-1]), parts[-1]) if parts[:-1] else parts[-1])


def put(variable: Callable[..., Expr], key: Expr, value: Expr) -> Callable[..., Expr]:
    """Returns the variable with another value for one key."""
    return lambda x: If(x == key, value, variable(x))
