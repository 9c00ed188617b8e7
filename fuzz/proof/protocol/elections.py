"""Campaigns, votes and roll calls."""

import ahead
import rule
from logic import Condition, Expr, State, Step, every, put
from messages import Call, Commit, Confirmation, Granted
from messages import Kind, Provisional
from messages import Refused, RequestVote, about, header, m, out, sender, sent_in, subject
from nodes import confirms
from rule import committed_by
from world import N, V, base, c, config, e, fallback, flag, index
from world import is_change, is_recent, k, member, n, names_pair, paired, prefix, previous, q, quorum, single
from world import t, term, term_of, v, who
from z3 import And, If, Implies, Not, Or

from protocol.common import answers, campaigns, commit_unless, later, receives, replied, reply, resign
from protocol.common import fallback_ends, knows_committed, runs_ahead, same_term, send, step


@step
def enter_a_term(s: State) -> Step:
    """Any message may cause this."""
    return Step([t > s.now(n)], [], resign(s), [lambda s: rule.enter_term(s, t)])


@step
def step_down(s: State) -> Step:
    """A candidate or leader gives up, for any reason."""
    return Step([], [], resign(s))


@step
def found(s: State) -> Step:
    """A founder gets full standing. That is safe at any time, so the proof doesn't rely on the other voters."""
    return Step(
        [], [Condition("roll_call::on_call", "joining_node_founds", s.founding(n))], dict(full=put(s.full, n, True))
    )


@step
def campaign(s: State) -> Step:
    """The node has applied configuration k."""
    return Step(
        [Not(s.begun(c)), who(c) == n, base(c) == s.log(n), is_change(k), prefix(k, s.commit(n))],
        [
            Condition("raft::change_role", "campaign_in_same_term", term(c) > s.now(n)),
            Condition("common::check_electable", "catching_up_campaigns", Or(s.full(n), s.founding(n))),
            Condition("election::may_campaign", "cc_campaign_unapplied", k == config(s.commit(n))),
        ],
        dict(running=lambda x: If(who(x) == n, x == c, s.running(x)), applied=put(s.applied, c, k)),
        [rule.campaign],
        [is_recent(k, base(c)), Not(s.won(c))],
    )


@step
def ask_for_a_vote(s: State) -> Step:
    """The candidate sends a request for a vote, or a roll call."""
    request = And(RequestVote(out), RequestVote.names("last", out, s.log(n)))
    call = And(Call(out), Call.names("last", out, s.log(n)), Call.candidate(out) == s.seed(n))
    return Step([campaigns(s), header(n, s.now(n), c), Or(request, call)], [], send(s))


def is_up_to_date(s: State, request: Kind) -> Expr:
    """Compares the candidate's log with that of a node with full standing."""
    its_term, own = request.last_term(m), s.log(n)
    return Implies(
        s.full(n), Or(its_term > term_of(own), And(its_term == term_of(own), request.last_index(m) >= index(own)))
    )


@step
def vote(s: State) -> Step:
    """The node grants its vote."""
    return Step(
        [RequestVote(m), answers(s), Or(Granted(out), Provisional(out))],
        [
            same_term(s, "stale_vote_request_granted"),
            Condition("vote::decide", "vote_twice", every([V], s.vote(n, V), V == sender(m))),
            Condition("vote::accepts", "uptodate_skipped", is_up_to_date(s, RequestVote)),
            Condition("standing::votes_fully", "forgetful_vote_counts", Implies(Granted(out), s.full(n))),
        ],
        send(s),
        [lambda s: rule.vote(s, about(m), Granted(out))],
    )


@step
def confirm_a_vote(s: State) -> Step:
    """The node answers a roll call. In the second round, a founder takes the step `found` first."""
    return Step(
        [Call(m), answers(s), Confirmation(out), Confirmation.candidate(out) == Call.candidate(m)],
        [
            Condition(
                "roll_call::on_call", "roll_call_without_vote", And(sent_in(m) == s.now(n), s.vote(n, sender(m)))
            ),
            Condition("roll_call::on_call", "roll_call_without_log_check", is_up_to_date(s, Call)),
            Condition("roll_call::on_call", "forgetful_confirmation_counts", Implies(confirms(out), s.full(n))),
        ],
        send(s),
        [lambda s: rule.vote(s, about(m), confirms(out))],
    )


@step
def win(s: State) -> Step:
    """The voters q of configuration k have voted. With `flag`, the candidate uses the exception for a pair."""
    last, vote = config(s.log(n)), reply(N)
    has_vote = And(replied(s), Or(Granted(vote), Provisional(vote), Confirmation(vote)))
    counts = Or(N == n, And(has_vote, Or(Granted(vote), And(Confirmation(vote), confirms(vote)))))
    is_bound = And(paired(N, last), Not(flag))
    return Step(
        [
            campaigns(s),
            k == s.applied(c),
            every([N], member(N, q), Or(N == n, has_vote)),
        ],
        [
            Condition("term_gate::judge_lower", "stale_vote_resp", every([N], has_vote, sent_in(vote) == s.now(n))),
            Condition(
                "candidate::on_enough_votes",
                "roll_call_skipped",
                every([N], has_vote, Or(s.founding(n), Confirmation(vote))),
            ),
            Condition(
                "roll_call::on_confirmation",
                "roll_call_of_other_candidate",
                every([N], has_vote, Confirmation(vote), Confirmation.candidate(vote) == s.seed(n)),
            ),
            Condition("candidate::count_votes", "provisional_minority", Or(quorum(q, k), fallback(q, k))),
            Condition("candidate::count_votes", "provisional_votes_decide", every([N], member(N, q), Or(flag, counts))),
            Condition("promises::supports", "forgetful_quorum", Implies(flag, paired(n, k))),
            Condition("promises::supports", "consent_of_old_voters", Implies(flag, s.applied(c) == last)),
            *fallback_ends(s, s.log(n), flag),
            Condition("promises::supports", "pair_binds_no_candidate", every([N], is_bound, counts)),
            Condition(
                "election::take_office",
                "only_voter_leads_a_pair",
                every([N], names_pair(N, last), single(s.applied(c)), s.applied(c) == last),
            ),
        ],
        dict(reached=put(s.reached, c, s.commit(n))),
        [lambda s: rule.win(s, flag)],
        [every([N], has_vote, about(vote) == c), committed_by(s, s.applied(c), term(c))],
    )


@step
def commit_alone(s: State) -> Step:
    """A candidate finds the change e to a pair in its log. Its own disk is the quorum q."""
    return Step(
        [campaigns(s), e == config(s.log(n)), e != s.applied(c), names_pair(v, e), every([N], member(N, q), N == n)],
        [
            Condition(
                "election::take_office", "any_voter_commits_alone", And(single(s.applied(c)), quorum(q, s.applied(c)))
            )
        ],
        dict(commit=put(s.commit, n, later(s.commit(n), e))),
        [lambda s: commit_unless(s, committed_by(s, e, s.now(n)), previous(e))],
        [
            And(
                is_change(e),
                prefix(e, s.log(n)),
                s.made(e),
                term_of(e) <= s.now(n),
                s.applied(c) == previous(e),
                s.sound(n),
            )
        ],
    )


@step
def tell_the_commit_index(s: State) -> Step:
    """The node refuses a vote, or sends a note to a voter that has refused. The note doesn't wait for the disk."""
    seen = ahead.memory(s)
    refusal = And(Refused(out), Refused.names("commit", out, e), t == seen.now(n))
    note = And(Commit(out), Commit.names("position", out, e), Commit.term(out) == seen.now(n))
    return Step([runs_ahead(s), knows_committed(s), header(n, t, c, e), Or(refusal, note)], [], send(s))


@step
def learn_the_commit_index(s: State) -> Step:
    """The node receives such a message, and e is its entry at that index."""
    return Step(
        [
            receives(s),
            Or(Refused(m), Commit(m)),
            prefix(e, s.log(n)),
            index(e) == If(Refused(m), Refused.commit_index(m), Commit.position_index(m)),
        ],
        [
            Condition(
                "election::learn_commit",
                "learn_commit_by_index",
                term_of(e) == If(Refused(m), Refused.commit_term(m), Commit.position_term(m)),
            ),
            Condition(
                "receive::step_note",
                "commit_learned_from_later_term",
                If(Refused(m), sent_in(m), Commit.term(m)) <= s.now(n),
            ),
        ],
        dict(commit=put(s.commit, n, later(s.commit(n), e))),
        claims=[e == subject(m)],
        early=[e == subject(m)],
    )
