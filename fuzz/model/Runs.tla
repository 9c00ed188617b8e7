---------------------------------- MODULE Runs ----------------------------------
(* Runs in the steps of Trace.tla. Some prepare the start of a search. The others lead to a violation if a  *)
(* rule is left out, and are too long for a search. `check` has the configurations and the rule of each.    *)
EXTENDS Trace

Do(action, n, term, i) == <<<<action, n, term, i>>>>
Each(action, nodes, term, i) == [k \in 1..Len(nodes) |-> <<action, nodes[k], term, i>>]

Elect(n, term, voters) == Do("campaign", n, term, 0) \o Each("vote", voters, term, n) \o Do("win", n, term, 0)

\* An election with both roll calls.
ElectByCalls(n, term, voters, founds) ==
    Do("campaign", n, term, 0) \o Each("confirm", voters, term, n) \o Do("call", n, term, founds)
    \o Each("repeat", voters, term, n) \o Do("win", n, term, 0)

\* Node 1 leads term 2 in most runs. These steps are those of that term.
Spread(nodes, i) == Each("accept", nodes, 2, i)
Settle(nodes, i) == Spread(<<1>> \o nodes, i) \o Do("commit", 1, 2, i)
Propose(conf) == Do("write", 1, 2, conf)
Inform(nodes, i, conf) == Each("learn", nodes, 2, i) \o Each("apply", nodes, 2, conf)
Lose(n) == Do("wipe", n, 0, 0)

\* An empty node receives the log up to `i`, learns the members, and asks to catch up.
Join(n, i) == Spread(<<n>>, i) \o Inform(<<n>>, 1, 1) \o Do("ask", n, 2, 0)
Return(n) == Do("catch up", n, 0, 0)

Led(followers) == Elect(1, 2, followers) \o Settle(followers, 2)

-----------------------------------------------------------------------------------
\* Starts of searches

Nothing == <<>>
Led1 == Led(<<>>)
Led2 == Led(<<2>>)
Led3 == Led(<<2, 3>>)
Led4 == Led(<<2, 3, 4>>)
Led5 == Led(<<2, 3, 4, 5>>)

\* Node 1 has begun to found a cluster of three.
Founding == Do("campaign", 1, 1, 0) \o Each("confirm", <<2, 3>>, 1, 1) \o Do("call", 1, 1, 1)

\* It has founded it, was elected again, and has committed an entry.
Founded ==
    ElectByCalls(1, 1, <<2, 3>>, 1) \o Each("accept", <<1, 2, 3>>, 1, 1) \o Led(<<2, 3>>)

\* The last node has caught up as a learner.
Learner2 == Led1 \o Join(2, 2) \o Settle(<<2>>, 3) \o Return(2)
Learner3 == Led2 \o Join(3, 2) \o Settle(<<2, 3>>, 3) \o Return(3)
Learner4 == Led3 \o Join(4, 2) \o Settle(<<2, 3, 4>>, 3) \o Return(4)

\* All nodes hold the change that makes node 4 a voter.
Promoting == Learner4 \o Propose(2) \o Spread(<<2, 3, 4>>, 4)

\* It is committed, and the followers have applied it.
Promoted == Promoting \o Do("commit", 1, 2, 4) \o Inform(<<2, 3, 4>>, 4, 2)

\* The leader hasn't applied it, and commits a write with node 2 alone.
Outrun == Promoted \o Propose(2) \o Settle(<<2>>, 5)

\* The followers have applied the change that removes node 3.
Removing == Led3 \o Propose(2) \o Settle(<<2, 3>>, 3) \o Inform(<<2, 3>>, 3, 2)

\* Nodes 1 and 3 have led, and no other node has their entries.
TwoHaveLed == Elect(1, 2, <<2>>) \o Spread(<<1>>, 2) \o Elect(3, 3, <<2>>) \o Each("accept", <<3>>, 3, 2)

\* Node 2 has acknowledged a write that no other follower has.
Acknowledged == Led5 \o Propose(1) \o Spread(<<1, 2>>, 3)

\* The last node campaigns, and the one before has voted for it.
Challenged4 == Led4 \o Do("campaign", 4, 3, 0) \o Do("confirm", 3, 3, 4)
Challenged5 == Led5 \o Do("campaign", 5, 3, 0) \o Do("confirm", 4, 3, 5)

\* Then half of four voters lose their disks.
Halved == Challenged4 \o Lose(3) \o Lose(2)

\* Or only that voter loses its disk, and catches up.
Forgotten4 == Challenged4 \o Lose(3) \o Join(3, 2) \o Spread(<<2, 3>>, 3) \o Do("secure", 1, 2, 3) \o Return(3)
Forgotten5 == Challenged5 \o Lose(4) \o Join(4, 2) \o Settle(<<2, 3, 4>>, 3) \o Return(4)

-----------------------------------------------------------------------------------
\* Runs that need a rule

\* Node 2 catches up to an old index, and the leader commits the write with its old acknowledgement.
OldAcknowledgement ==
    Acknowledged \o Lose(2) \o Join(2, 2) \o Return(2) \o Settle(<<3>>, 3) \o Elect(4, 3, <<2, 5>>)

\* The candidate is paused while its voter catches up and helps to commit a write.
PausedCandidate ==
    Challenged5 \o Lose(4) \o Join(4, 2) \o Return(4) \o Propose(1) \o Settle(<<2, 4>>, 3)
    \o Do("vote", 3, 3, 5) \o Do("win", 5, 3, 0)

\* Node 3 has full standing but no commit index. The cluster grows to five voters without it, and the other two
\* founders lose their disks. Node 3 must not found the cluster again with them.
StaleFounder ==
    ElectByCalls(1, 2, <<2, 3>>, 1) \o Settle(<<2, 3>>, 1)
    \o Join(4, 1) \o Join(5, 2) \o Settle(<<2, 4, 5>>, 3) \o Return(4) \o Return(5)
    \o Propose(2) \o Settle(<<2, 4, 5>>, 4) \o Propose(3) \o Settle(<<2, 4, 5>>, 5)
    \o Each("learn", <<4, 5>>, 2, 5) \o Lose(1) \o Lose(2) \o ElectByCalls(3, 3, <<1, 2>>, 1)

\* Node 3 helps to elect node 1, loses its disk, and votes for node 4 in the same term. Then it catches up.
VoteBeforeCatchingUp ==
    Do("campaign", 4, 2, 0) \o Led(<<2, 3>>) \o Lose(3) \o Do("vote", 3, 2, 4)
    \o Join(3, 2) \o Spread(<<2, 3>>, 3) \o Do("secure", 1, 2, 3) \o Return(3) \o Lose(2)
    \o Each("confirm", <<2, 3>>, 2, 4) \o Do("call", 4, 2, 0) \o Each("repeat", <<2, 3>>, 2, 4)
    \o Do("win", 4, 2, 0)
==================================================================================
