"""Crashes and lost disks."""

import rule
from logic import Changes, Condition, State, Step, put
from world import Flag
from world import n, root
from world import t
from z3 import And, Const, Not, Or

from protocol.common import resign, step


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
