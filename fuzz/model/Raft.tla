---------------------------------- MODULE Raft ----------------------------------
(***********************************************************************************************************)
(* Raft with voters that may lose their disks, as raft-core implements it. README.md says how to check it, *)
(* and raft-core/src/quorum/promises.rs has the proof.                                                     *)
(*                                                                                                         *)
(* The whole cluster is one record, `s`. An action is a function from this record to the next one, and     *)
(* `Next` offers the results of all actions that are possible. Messages have no state of their own: a      *)
(* message may be late, lost or duplicated, so a node may act on anything that another node once said,     *)
(* even if either of them has lost its disk since. There are no clocks.                                    *)
(***********************************************************************************************************)
EXTENDS Naturals, Sequences, FiniteSets

CONSTANTS
    Nodes,      \* All nodes, as numbers from 1
    Plan,       \* The configurations that the operator goes through: pairs of voter sets. The second set is
                \* empty unless the configuration is joint.
    History,    \* The committed log with which the first voters begin. It is empty in a new cluster.
    Without,    \* The rules that are left out. Each one has a name, and is needed: see `check`.

    \* The bounds of a search
    Rivals,     \* The nodes that may campaign
    Terms,      \* The last term in which they may campaign
    Writes,     \* The number of client writes
    Losses,     \* For each disk that is lost, in order, the nodes that it may belong to
    Restarts,   \* The number of founders that restart with an empty log
    Slow,       \* Whether voters reply one by one. Otherwise an election is a single step.
    Parts,      \* Whether a node may store any part of a leader's log. Otherwise it stores the whole log,
                \* and the leader does so at once.
    Late,       \* Whether leaders apply committed membership changes late. Otherwise they do so at once.

    \* Two cases beyond the premises
    Half,       \* Whether exactly half of the voters may have lost their disks at the same time
    Refound     \* Whether a founder that lost its disk starts with the storage of a new cluster again

Rule(name) == name \notin Without

VARIABLE s

None == 0
Max(a, b) == IF a > b THEN a ELSE b
Min(a, b) == IF a < b THEN a ELSE b
Highest(set) == CHOOSE a \in set : \A b \in set : b <= a
IsPrefix(a, b) == Len(a) <= Len(b) /\ a = SubSeq(b, 1, Len(a))

-----------------------------------------------------------------------------------
\* Configurations. A node knows one by its place in `Plan`, or 0 if it knows no members.

Halves(conf) == IF conf = 0 THEN <<{}, {}>> ELSE Plan[conf]
Voters(conf) == Halves(conf)[1] \union Halves(conf)[2]
Majority(nodes, voters) == 2 * Cardinality(nodes \intersect voters) > Cardinality(voters)
Quorum(nodes, conf) ==
    LET halves == Halves(conf) IN Majority(nodes, halves[1]) /\ (halves[2] = {} \/ Majority(nodes, halves[2]))

\* Whether each quorum contains one of these nodes.
MeetsAll(nodes, conf) == ~Quorum(Nodes \ nodes, conf)

\* An entry is a pair: its term, and the configuration from there on. So a membership change is an entry whose
\* configuration differs from the one before. It applies when it is committed, or later.
Term(log) == IF log = <<>> THEN 0 ELSE log[Len(log)][1]
Changes(log) == {i \in 2..Len(log) : log[i][2] # log[i-1][2]}
ConfAt(p, i) == IF i = 0 THEN p.base ELSE p.log[i][2]
Conf(p) == ConfAt(p, p.applied)

\* The configuration before the last change.
Before(p) ==
    LET older == {i \in 0..p.applied : ConfAt(p, i) # Conf(p)}
    IN  IF older = {} THEN Conf(p) ELSE ConfAt(p, Highest(older))

\* Whether the logs are equal up to index `i`.
Holds(p, log, i) == i <= Len(p.log) /\ i <= Len(log) /\ p.log[i] = log[i]

-----------------------------------------------------------------------------------
\* The rule about voters that forgot. `agree` are the voters that agree with node `p`, and `remember` those of
\* them with full standing. The later configurations of its log, up to `until`, may be in force.

Decides(p, until, agree, remember) ==
    \/ Quorum(remember, Conf(p))
    \/ /\ Quorum(agree, Conf(p)) \/ ~Rule("a quorum agrees")
       /\ MeetsAll(remember, Conf(p)) \/ ~Rule("each quorum has a voter with full standing")
       /\ \/ Voters(Conf(p)) \subseteq agree
          \/ Before(p) = Conf(p) \/ MeetsAll(remember, Before(p))
          \/ ~Rule("the voters before a change count")
       /\ \/ \A i \in p.applied+1..until : ConfAt(p, i) = Conf(p) \/ MeetsAll(remember, ConfAt(p, i))
          \/ ~Rule("the voters after a change count")
    \/ ~Rule("a roll call founds the cluster") /\ p.commit = 0 /\ Voters(Conf(p)) \subseteq agree

-----------------------------------------------------------------------------------
\* The start. A node is "blank", "behind" (it has to catch up) or "full" (it has full standing). It is `sure`
\* if it may skip the roll call, and `vouched` if its operator gave it full standing. No node knows `lost`.

Empty(base) ==
    [term |-> 0, vote |-> None, standing |-> "blank", sure |-> TRUE, vouched |-> FALSE, lost |-> FALSE,
     base |-> base, log |-> <<>>, commit |-> 0, applied |-> 0]

Member ==
    IF History = <<>> THEN Empty(1)
    ELSE [Empty(1) EXCEPT !.term = Term(History), !.standing = "full",
                          !.log = History, !.commit = Len(History), !.applied = Len(History)]
Begin(n) == IF n \in Voters(1) THEN Member ELSE Empty(0)

\* `bids` are the campaigns of all times, and `leaders` the leaders of all times. `decided` is the longest log
\* that was ever committed, and the term of the leader that committed it. No node knows it.
Init == s = [
    node |-> [n \in Nodes |-> Begin(n)], bids |-> {}, leaders |-> {},
    decided |-> [term |-> Term(History), log |-> History], writes |-> 0, losses |-> 0, restarts |-> 0]

Remember(nodes) == {n \in nodes : s.node[n].standing = "full"}
IsFounder(p) == p.base # 0 /\ p.commit = 0

-----------------------------------------------------------------------------------
\* Elections. The roll call of a campaign is in its "first" round, and perhaps later in a "second" or "founding"
\* one. Its messages stay in flight when it is `over`.
\*
\*   votes      the voters that granted their votes with full standing. Such a reply names only the term and
\*              the candidate, so another campaign of this node in this term counts it, too.
\*   agree      the voters that confirmed their votes in the first round. Such a reply names the candidate's
\*              incarnation, so no other campaign counts it.
\*   remember   those of them with full standing
\*   founders   those of them that are founders
\*   same       those of them that replied before the next round began, and are still the same incarnation
\*   again      the voters that confirmed their votes in the next round
\*   steady     those of them with full standing

MayCampaign(n) ==
    LET p == s.node[n] IN p.standing # "behind" /\ n \in Voters(Conf(p)) /\ Conf(p) = ConfAt(p, p.commit)

\* Those of these nodes whose votes for this log aren't provisional.
Trusted(nodes, log) ==
    IF ~Rule("a forgetful vote is provisional") THEN nodes
    ELSE IF log # <<>> \/ ~Rule("a founder's vote for an empty log is provisional") THEN Remember(nodes)
    ELSE {n \in nodes : s.node[n].vouched}

\* The campaign after these voters have voted, and have confirmed that in the first round.
Confirmed(b, voters) ==
    LET full == Trusted(voters, b.log) IN
    [b EXCEPT !.votes = @ \union full, !.agree = @ \union voters, !.remember = @ \union full,
              !.founders = @ \union {n \in voters : IsFounder(s.node[n])},
              !.same = IF b.round = "first" THEN @ \union voters ELSE @]

Fresh(n, term, log) ==
    [term |-> term, node |-> n, log |-> log, round |-> "first", over |-> FALSE, votes |-> {},
     agree |-> {}, remember |-> {}, founders |-> {}, same |-> {}, again |-> {}, steady |-> {}]

Bid(n, term) == Confirmed(Fresh(n, term, s.node[n].log), {n})
Over(b) == [b EXCEPT !.over = TRUE]

\* The log of a voter without full standing proves nothing.
Approves(p, log) ==
    IF p.standing # "full" THEN log # <<>> \/ IsFounder(p)
    ELSE \/ Term(log) > Term(p.log)
         \/ Term(log) = Term(p.log) /\ Len(log) >= Len(p.log)
         \/ ~Rule("no vote for an older log")

HasVoted(p, b) == p.term = b.term /\ p.vote = b.node

MayVote(p, b) ==
    /\ \/ b.term > p.term
       \/ b.term = p.term /\ (p.vote \in {None, b.node} \/ ~Rule("one vote per term"))
    /\ Approves(p, b.log)

MayConfirm(p, b) == HasVoted(p, b) /\ (Approves(p, b.log) \/ ~Rule("a roll call compares the logs"))

\* The voters enter the term and vote for the candidate, whose campaign changes.
Poll(b, voters, after) ==
    [s EXCEPT !.node = [n \in Nodes |-> IF n \in voters THEN [@[n] EXCEPT !.term = b.term, !.vote = b.node]
                                        ELSE @[n]],
              !.bids = (@ \ {b}) \union {after}]

Vote(n, b) == Poll(b, {n}, [b EXCEPT !.votes = @ \union Trusted({n}, b.log)])

\* Node `n` confirms its vote in the first round, and votes first if it hasn't yet.
MayAnswer(p, b) == IF HasVoted(p, b) THEN MayConfirm(p, b) ELSE MayVote(p, b)
Answer(n, b) == Poll(b, {n}, Confirmed(b, {n}))

Campaigns(b) == ~b.over /\ s.node[b.node].term = b.term /\ s.node[b.node].log = b.log

\* `known` are the voters that agree, and are founders or have full standing.
MayFound(p, agree, known) ==
    LET voters == IF Rule("only founders found a cluster") THEN known ELSE agree IN
    /\ IsFounder(p) /\ Rule("a roll call founds the cluster")
    /\ Voters(Conf(p)) \subseteq voters \/ (~Rule("a new cluster needs all") /\ Quorum(voters, Conf(p)))

NextRounds(b) ==
    LET p == s.node[b.node] IN
    IF b.round # "first" THEN {}
    ELSE (IF MayFound(p, b.agree, b.founders \union b.remember) THEN {"founding"} ELSE {})
         \union (IF Decides(p, Len(b.log), b.agree, b.remember) THEN {"second"} ELSE {})

\* Node `n` confirms its vote in the next round. The founding one gives a founder full standing.
MayRepeat(n, b) ==
    /\ b.round \in {"second", "founding"}
    /\ n \in b.same \/ ~Rule("the same incarnation confirms twice")
    /\ MayConfirm(s.node[n], b)

Repeat(n, b, round) ==
    LET p == s.node[n]
        founds == round = "founding" /\ IsFounder(p) /\ p.standing # "full"
        after == [b EXCEPT !.round = round, !.again = @ \union {n},
                           !.steady = IF round = "second" THEN @ \union Trusted({n}, b.log) ELSE @]
    IN  [s EXCEPT !.node[n] = IF founds THEN [p EXCEPT !.standing = "full", !.sure = TRUE] ELSE p,
                  !.bids = (@ \ {b}) \union {after}]

Granted(b) ==
    b.votes \union UNION {c.votes \ {b.node} : c \in {c \in s.bids : c.node = b.node /\ c.term = b.term}}

NeedsNoRollCall(p) ==
    \/ p.sure
    \/ IsFounder(p) /\ (p.standing = "full" \/ ~Rule("a blank candidate holds a roll call"))
    \/ ~Rule("a candidate that may have lost a disk holds a roll call")

MayWin(b) ==
    LET p == s.node[b.node] IN
    \/ Quorum(IF NeedsNoRollCall(p) THEN Granted(b) ELSE b.remember, Conf(p))
    \/ b.round = "second" /\ Decides(p, Len(b.log), b.again, b.steady)
    \/ b.round = "founding" /\ MayFound(p, b.again, b.again)
    \/ ~Rule("provisional votes need a second round") /\ Decides(p, Len(b.log), b.agree, b.remember)

-----------------------------------------------------------------------------------
\* Leaders
\*
\*   runs    whether the node has kept the disk and the standing with which it was elected
\*   acked   for each node, the last index that it ever acknowledged with full standing, on any of its disks
\*   fence   for each node, the entry that the leader appended when it heard its request to catch up, or 0
\*   held    the reports <<node, index, whether the node is a founder>> that the leader may receive: the node
\*           had asked before the entry existed, and still had that disk and no full standing when it did
\*   safe    the index up to which fences are secured

Leads(b) == b.runs /\ s.node[b.node].term = b.term
Change(state, b, after) == [state EXCEPT !.leaders = (@ \ {b}) \union {after}]

\* The node `p` with another commit index. In a search only leaders apply late, because a follower that hasn't
\* applied a change acts as if it didn't know that the change is committed.
Knowing(p, i) == [p EXCEPT !.commit = i, !.applied = i]
Committed(p, i) == [p EXCEPT !.commit = i, !.applied = IF Late THEN @ ELSE i]

\* Node `n` stores the leader's log up to `i`, and acknowledges it. So does the leader itself.
AcceptIn(state, n, b, i, commit) ==
    LET old == state.node[n]
        sent == SubSeq(b.log, 1, i)
        p == [(IF commit > old.commit THEN Knowing(old, commit) ELSE old) EXCEPT
                 !.term = b.term,
                 !.vote = IF b.term > old.term THEN None ELSE @,
                 !.log = IF IsPrefix(sent, @) THEN @ ELSE sent,
                 !.standing = IF @ # "blank" THEN @ ELSE IF n = b.node /\ b.runs THEN "full" ELSE "behind"]
        counts == p.standing = "full" \/ ~Rule("a forgetful node commits nothing")
    IN  Change([state EXCEPT !.node[n] = p], b, IF counts THEN [b EXCEPT !.acked[n] = Max(@, i)] ELSE b)

\* The leader appends an entry. `after` is the leader with whatever else changes.
WriteIn(state, b, after, conf) ==
    LET i == Len(b.log) + 1
        askers == {n \in Nodes : after.fence[n] \in 1..i /\ state.node[n].standing # "full"}
        longer == [after EXCEPT !.log = Append(@, <<b.term, conf>>),
                                !.held = @ \union {<<n, i, IsFounder(state.node[n])>> : n \in askers}]
        written == Change(state, b, longer)
    IN  IF Parts THEN written ELSE AcceptIn(written, b.node, longer, i, 0)

LastConf(b) == b.log[Len(b.log)][2]

\* A new leader begins with an entry of its term.
Win(b, voters) ==
    LET zero == [n \in Nodes |-> 0]
        leader == [term |-> b.term, node |-> b.node, log |-> b.log, runs |-> TRUE,
                   acked |-> zero, fence |-> zero, held |-> {}, safe |-> 0]
    IN  WriteIn(Poll(b, voters, Over(b)), leader, leader, ConfAt(s.node[b.node], Len(b.log)))

Acked(b, i) == {n \in Nodes : b.acked[n] >= i}

Agreed(b, i) ==
    /\ b.log[i][1] = b.term \/ ~Rule("a leader commits its own term")
    /\ Quorum(Acked(b, i), Conf(s.node[b.node]))

\* The leader may commit entries that it hasn't stored yet.
Commit(b, i) ==
    Change([s EXCEPT !.node[b.node] = Committed(@, Min(i, Len(@.log))),
                     !.decided = IF i > Len(@.log) THEN [term |-> b.term, log |-> SubSeq(b.log, 1, i)] ELSE @],
           b, [b EXCEPT !.safe = Max(@, i)])

\* The first entry of the leader's term.
First(b) == CHOOSE i \in 1..Len(b.log) : b.log[i][1] = b.term /\ (i = 1 \/ b.log[i-1][1] # b.term)

\* The change before is applied, and so is everything that the leader inherited. Those that have caught up are
\* a quorum, and those of them that stay can elect a leader.
MayChange(b, conf) ==
    LET leader == s.node[b.node]
        ready == {b.node} \union Acked(b, 1)
        stay == ready \intersect Voters(conf)
    IN
    /\ LastConf(b) = Conf(leader)
    /\ leader.commit >= First(b) - 1
    /\ \/ ~Rule("a change waits for new voters")
       \/ Quorum(ready, Conf(leader)) /\ MeetsAll(stay, Conf(leader)) /\ MeetsAll(stay, conf)

-----------------------------------------------------------------------------------
\* Lost disks

\* A campaign after an incarnation of node `n` has ended.
Outlived(b, n) == [b EXCEPT !.same = @ \ {n}, !.over = @ \/ b.node = n]

\* The node starts again at once. All that it said stays in flight, and all that others counted stays counted.
\* Only its random numbers are new: `same` no longer contains it, and no leader has heard its request.
Wipe(n, base) ==
    [s EXCEPT !.node[n] = [Empty(base) EXCEPT !.sure = FALSE, !.lost = TRUE],
              !.bids = {Outlived(b, n) : b \in @},
              !.leaders = {[b EXCEPT !.runs = @ /\ b.node # n, !.fence[n] = 0] : b \in @}]

\* The configurations that may be in force: the last one that is committed, those that a leader has proposed
\* since, and those that a node has yet to leave by a change in its log. A node that has missed all later
\* changes doesn't keep its configuration in force.
InForce ==
    LET last == IF s.decided.log = <<>> THEN 1 ELSE s.decided.log[Len(s.decided.log)][2]
        leaving == {n \in Nodes : Conf(s.node[n]) \notin {0, ConfAt(s.node[n], Len(s.node[n].log))}}
    IN  {last} \union {Conf(s.node[n]) : n \in leaving} \union {Max(last, LastConf(b)) : b \in s.leaders}

\* The premise: in each of them, most voters have kept their disks or have caught up since.
Intact == {n \in Nodes : ~s.node[n].lost \/ s.node[n].standing = "full"}
Suffice(nodes, conf) == IF Half THEN MeetsAll(nodes, conf) ELSE Quorum(nodes, conf)
MayWipe(n) == \A conf \in InForce : Suffice(Intact \ {n}, conf)

\* A founder loses its full standing if it restarts with an empty log. Other restarts only end a campaign or a
\* leadership, which needs no step because a node may always stop acting.
Restart(n) ==
    [s EXCEPT !.node[n].standing = IF s.node[n].log = <<>> THEN "blank" ELSE "behind",
              !.bids = {Outlived(b, n) : b \in @},
              !.leaders = {[b EXCEPT !.runs = @ /\ b.node # n] : b \in @}]

\* A node that doesn't know the members can't campaign, so the others must not rely on it.
KnowsMembers(p) == Conf(p) # 0 \/ ~Rule("only a node that knows the members catches up")
MayAsk(n, b) == s.node[n].standing = "behind" /\ b.fence[n] = 0 /\ KnowsMembers(s.node[n])

\* The leader hears the request of node `n`, and appends a fence. Without the rule, it names its commit index.
Ask(n, b) ==
    IF Rule("catching up takes a fence")
    THEN WriteIn(s, b, [b EXCEPT !.fence[n] = Len(b.log) + 1], LastConf(b))
    ELSE Change(s, b, [b EXCEPT !.fence[n] = Max(s.node[b.node].commit, First(b))])

\* Whether a fence is secured before it is committed, which may take the nodes that are catching up. No other
\* node acts by the changes that this leader has proposed and not committed.
MaySecure(b, i) ==
    LET leader == [s.node[b.node] EXCEPT !.log = b.log]
        full == Acked(b, i)
        founders == {n \in Nodes : <<n, i, TRUE>> \in b.held}
        agree == full \union founders \union {n \in Nodes : <<n, i, FALSE>> \in b.held}
    IN  \/ Decides(leader, Max(leader.commit, First(b)), agree, full)
        \/ MayFound(leader, agree, full \union founders)

Secure(b, i) == Change(s, b, [b EXCEPT !.safe = Max(@, i)])

\* The answer may arrive when its sender no longer leads, and even in a later term.
MayCatchUp(n, b) ==
    LET p == s.node[n] IN
    /\ p.standing = "behind" /\ b.fence[n] > 0 /\ KnowsMembers(p)
    /\ b.fence[n] <= b.safe \/ ~Rule("the fence is secured")
    /\ Holds(p, b.log, b.fence[n]) \/ ~Rule("the node holds the fence")

CatchUp(n) == [s EXCEPT !.node[n].standing = "full"]

-----------------------------------------------------------------------------------
\* The steps of a search

Leading == {b \in s.leaders : Leads(b)}
NewTerms(n) == {t \in {s.node[m].term + 1 : m \in Nodes} : t > s.node[n].term /\ t <= Terms}
Candidates == {n \in Rivals : s.node[n].term < Terms /\ MayCampaign(n)}

\* Votes for a campaign that has ended only bind the voters, unless the candidate comes to this term again, or
\* the campaign can still give founders full standing.
Matters(b) ==
    \/ b.round = "founding"
    \/ s.node[b.node].lost \/ \E i \in s.losses+1..Len(Losses) : b.node \in Losses[i]

\* A voter that confirms its vote does all that a vote alone does.
Replies(b) ==
    LET others == Nodes \ {b.node} IN
    IF ~Campaigns(b)
    THEN IF Matters(b) THEN {Vote(n, b) : n \in {n \in others : MayVote(s.node[n], b)}} ELSE {}
    ELSE IF MayWin(b) THEN {Win(b, {})}
    ELSE {Repeat(b.node, b, round) : round \in NextRounds(b)}
         \union {Answer(n, b) : n \in {n \in others : MayAnswer(s.node[n], b)}}

Repeats(b) == {Repeat(n, b, b.round) : n \in {n \in Nodes : MayRepeat(n, b)}}

SlowElections ==
    UNION {{Poll(b, {n}, b) : b \in {Bid(n, t) : t \in NewTerms(n)}} : n \in Candidates}
    \union UNION {Replies(b) \union Repeats(b) : b \in s.bids}

\* Only as many voters take part as are needed: more votes would only bind more voters.
ElectionsOf(n, t) ==
    LET bid == Bid(n, t)
        willing == {m \in Nodes \ {n} : MayVote(s.node[m], bid)}
        enough == {voters \in {{n} \union others : others \in SUBSET willing} :
                      Decides(s.node[n], Len(bid.log), voters, Trusted(voters, bid.log))}
    IN  {Win(bid, voters) : voters \in {a \in enough : \A m \in a : (a \ {m}) \notin enough}}
Elections == UNION {UNION {ElectionsOf(n, t) : t \in NewTerms(n)} : n \in Candidates}

\* The commit index that a node can't avoid learning with this log: a leader proposes a change only after the
\* one before is committed. Without `Parts`, a node that joins learns the members at once.
Implied(p, log) ==
    LET changes == Changes(log)
        joins == ~Parts /\ p.base = 0 /\ s.decided.log # <<>> /\ log[1] = s.decided.log[1]
    IN  IF Cardinality(changes) > 1 THEN Highest(changes \ {Highest(changes)}) ELSE IF joins THEN 1 ELSE 0

\* The messages of all leaders stay in flight for ever.
AcceptancesOf(n, b) ==
    LET p == s.node[n]
        ends == IF Parts THEN p.commit+1..Len(b.log) ELSE {Len(b.log)}
        news == {i \in ends : ~Holds(p, b.log, i) \/ (p.standing = "full" /\ b.acked[n] < i)}
    IN  {AcceptIn(s, n, b, i, Implied(p, SubSeq(b.log, 1, i))) : i \in news}
Acceptances ==
    UNION {UNION {AcceptancesOf(n, b) : n \in {n \in Nodes : s.node[n].term <= b.term}} : b \in s.leaders}

\* Counting fewer acknowledgements is the same as counting earlier.
Counts(b) ==
    LET p == s.node[b.node]
        agreed == {i \in p.commit+1..Len(b.log) : Agreed(b, i)}
        fences == {b.fence[n] : n \in Nodes} \union {report[2] : report \in b.held}
    IN  (IF agreed = {} THEN {} ELSE {Commit(b, Highest(agreed))})
        \union {Secure(b, i) : i \in {i \in fences : i > b.safe /\ i \notin agreed /\ MaySecure(b, i)}}

Proposals(b) ==
    LET conf == LastConf(b) IN
    (IF s.writes < Writes THEN {WriteIn([s EXCEPT !.writes = @ + 1], b, b, conf)} ELSE {})
    \union (IF conf < Len(Plan) /\ MayChange(b, conf + 1) /\ Suffice(Intact, conf + 1)
            THEN {WriteIn(s, b, b, conf + 1)} ELSE {})
    \union {Ask(n, b) : n \in {n \in Nodes : MayAsk(n, b)}}

\* A node may learn of any committed entry that it holds. Only the first one and the changes matter to it.
Lessons ==
    LET log == s.decided.log IN
    UNION {{[s EXCEPT !.node[n] = Knowing(@, i)]
            : n \in {n \in Nodes : /\ s.node[n].commit < i /\ Holds(s.node[n], log, i)
                                   /\ \A b \in Leading : b.node # n}}
           : i \in {1} \union Changes(log)}

Applications ==
    LET late == {n \in Nodes : s.node[n].applied < s.node[n].commit}
    IN  {[s EXCEPT !.node[n].applied = s.node[n].commit] : n \in late}

CatchUps ==
    {CatchUp(n) : n \in {n \in Nodes : s.node[n].standing = "behind" /\ \E b \in s.leaders : MayCatchUp(n, b)}}

Wipes == IF s.losses = Len(Losses) THEN {} ELSE
    {[Wipe(n, IF Refound THEN Begin(n).base ELSE 0) EXCEPT !.losses = @ + 1]
     : n \in {n \in Losses[s.losses + 1] : s.node[n].term > 0 /\ MayWipe(n)}}

Crashes == IF s.restarts = Restarts THEN {} ELSE
    {[Restart(n) EXCEPT !.restarts = @ + 1] : n \in {n \in Remember(Nodes) : s.node[n].log = <<>>}}

Successors ==
    (IF Slow THEN SlowElections ELSE Elections)
    \union Acceptances \union UNION {Counts(b) \union Proposals(b) : b \in Leading}
    \union Lessons \union (IF Late THEN Applications ELSE {}) \union CatchUps \union Wipes \union Crashes

Next == s' \in Successors

\* Two states are the same if they differ only in what can't matter again: what a campaign or a leader counted
\* before it ended.
Remains(b) ==
    IF Campaigns(b) THEN b
    ELSE LET rest == [Over(Fresh(b.node, b.term, b.log)) EXCEPT !.votes = b.votes]
         IN  IF b.round = "founding" THEN [rest EXCEPT !.round = b.round, !.same = b.same] ELSE rest
View ==
    [s EXCEPT !.bids = {Remains(b) : b \in {b \in @ : Campaigns(b) \/ Matters(b)}},
              !.leaders = {IF Leads(b) THEN b ELSE [b EXCEPT !.acked = 0, !.held = 0, !.runs = FALSE]
                           : b \in @}]

-----------------------------------------------------------------------------------
OneLeaderPerTerm == Cardinality({b.term : b \in s.leaders}) = Cardinality(s.leaders)

\* Each later leader has everything that was committed, and no node takes anything else for committed.
NothingIsLost ==
    /\ \A b \in s.leaders : b.term <= s.decided.term \/ IsPrefix(s.decided.log, b.log)
    /\ \A n \in Nodes : s.node[n].commit = 0 \/ Holds(s.node[n], s.decided.log, s.node[n].commit)

\* A node with full standing holds whatever a leader counts for it, unless it has entered a later term.
CountedIsHeld ==
    \A b \in Leading : \A n \in Remember(Acked(b, 1)) :
        s.node[n].term > b.term \/ Holds(s.node[n], b.log, b.acked[n])

\* Whether node `p` takes over the commit index of node `q`. The first members come only with a snapshot.
Adopts(p, q) ==
    q.commit > p.commit /\ Holds(p, q.log, q.commit) /\ Conf(p) \notin {0, ConfAt(p, q.commit)}

\* Whether one of these nodes can win an election without the others, if `node` has their states. Until then,
\* they learn only what a candidate and a voter that refuses it tell each other.
RECURSIVE CanElectIn(_, _)
CanElectIn(nodes, node) ==
    \E n \in {n \in nodes : node[n].standing # "behind" /\ n \in Voters(Conf(node[n]))} :
        LET p == node[n]
            voters == nodes \intersect Voters(Conf(p))
            agree == {m \in voters : Approves(node[m], p.log)}
        IN
        \/ Decides(p, Len(p.log), agree, Trusted(agree, p.log))
        \/ MayFound(p, agree, Remember(agree) \union {m \in agree : IsFounder(node[m])})
        \/ \E m \in voters \ agree :
            \/ /\ Adopts(p, node[m]) /\ Rule("a refusal tells the commit index")
               /\ CanElectIn(nodes, [node EXCEPT ![n] = Knowing(p, node[m].commit)])
            \/ /\ Adopts(node[m], p) /\ Rule("a refused candidate tells the commit index")
               /\ CanElectIn(nodes, [node EXCEPT ![m] = Knowing(@, p.commit)])

CanElect(nodes) == CanElectIn(nodes, [n \in Nodes |-> Knowing(s.node[n], s.node[n].commit)])

\* Whether these nodes are a quorum in each configuration that one of them uses or may come to use.
AreEnough(nodes) ==
    /\ \E n \in nodes : Conf(s.node[n]) # 0
    /\ \A conf \in UNION {{ConfAt(s.node[n], i) : i \in s.node[n].applied..Len(s.node[n].log)} : n \in nodes} :
          conf = 0 \/ Quorum(nodes, conf)

\* After the first commit, a majority with full standing can elect a leader without the others. All founders
\* belong to it, unless one has restarted with an empty log or lost its disk.
Reliable == Remember(Nodes) \union (IF s.restarts > 0 THEN {} ELSE {n \in Voters(1) : ~s.node[n].lost})

\* All nodes together can always elect a leader, unless a disk was lost before the first commit, or half of them
\* during a membership change: only the lost disks may have known that the change is committed.
IsExcused ==
    /\ \E n \in Nodes : s.node[n].lost
    /\ s.decided.log = <<>> \/ (Half /\ Len(Plan) > 1)

ALeaderIsPossible ==
    /\ s.decided.log = <<>> \/ \A nodes \in SUBSET Reliable : ~AreEnough(nodes) \/ CanElect(nodes)
    /\ IsExcused \/ CanElect(Nodes)
==================================================================================
