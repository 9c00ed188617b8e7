"""Crashes and lost disks."""

import rule
from logic import Changes, Condition, Expr, State, Step, put
from world import Flag
from world import e, flag, g, n, prefix, root
from world import t
from z3 import And, Const, Not, Or

from protocol.common import later, resign, step


@step
def restart(s: State) -> Step:
    """The commit index falls back to the stored one, and full standing needs an entry to survive.

    With `flag`, a founder was about to rewrite its entries. It has lost only its standing.
    """
    is_full = And(s.full(n), s.log(n) != root, Not(And(flag, s.founding(n))))
    return Step(
        [],
        [Condition("start::new", "read_numbers_restart", Not(s.used(n, t)))],
        new_process(s, s.log(n)) | dict(commit=put(s.commit, n, s.stored(n)), full=put(s.full, n, is_full)),
    )


@step
def lose_the_disk(s: State) -> Step:
    """The node starts with a new seed, and with a storage that names no members."""
    is_full = Const("is_full", Flag)
    return Step(
        [Not(s.used(n, t))],
        [Condition("start::new", "empty_node_has_full_standing", Not(is_full))],
        after_loss(s, root, root, is_full) | dict(torn=put(s.torn, n, False)),
        [rule.lose_disk],
    )


@step
def tear_a_rewrite(s: State) -> Step:
    """The node crashes in the `Ready::steps` of a requested snapshot. It keeps its log up to e, committed up to g."""
    is_full = Const("is_full", Flag)
    return Step(
        [Not(s.used(n, t)), prefix(e, s.log(n)), prefix(g, e), prefix(g, s.commit(n))],
        [Condition("steps::state_during_write", "steps_keep_standing_in_gap", Not(is_full))],
        after_loss(s, e, g, is_full) | dict(torn=put(s.torn, n, True)),
        [lambda s: rule.lose_entries(s, e)],
    )


def after_loss(s: State, log: Expr, commit: Expr, is_full: Expr) -> Changes:
    """Starts a node that has lost data."""
    return new_process(s, log) | dict(
        full=put(s.full, n, is_full),
        founding=put(s.founding, n, False),
        commit=put(s.commit, n, commit),
        stored=put(s.stored, n, commit),
    )


def new_process(s: State, log: Expr) -> Changes:
    """Starts the node with the seed t."""
    return resign(s) | dict(
        seed=put(s.seed, n, t),
        used=lambda a, x: Or(s.used(a, x), And(a == n, x == t)),
        first_log=put(s.first_log, n, log),
    )


@step
def store_the_commit_index(s: State) -> Step:
    """The index e becomes durable: as an unsynced commit index, in the state machine, or in a snapshot of it."""
    return Step([prefix(e, s.commit(n))], [], dict(stored=put(s.stored, n, later(s.stored(n), e))))
