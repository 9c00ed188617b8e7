---------------------------------- MODULE Trace ----------------------------------
(* Follows a run: the model must allow each of its steps. If it doesn't, the checker reports a deadlock     *)
(* after the step before. A search may go on from the end of the run. A step is <<action, node, term, i>>:  *)
(*                                                                                                          *)
(*   "begin"     the node is a learner of the first configuration                                           *)
(*   "vouch"     its operator gives it full standing                                                        *)
(*   "campaign"  it campaigns in this term                                                                  *)
(*   "vote"      it votes for node i in this term                                                           *)
(*   "confirm"   it confirms that vote in the first round of a roll call, and votes if it hasn't yet        *)
(*   "call"      it begins the second round of its roll call, which founds the cluster if i is 1            *)
(*   "repeat"    it confirms its vote for node i in the second round                                        *)
(*   "win"       it wins the election of this term                                                          *)
(*   "write"     as the leader of this term, it creates an entry, after which configuration i applies       *)
(*   "accept"    it accepts the log of this term's leader up to i                                           *)
(*   "stores"    it stores a log that ends at i, in this term, and tells no other node                      *)
(*   "holds"     its log ends at i, in this term                                                            *)
(*   "commit"    as the leader of this term, it commits the entries up to i                                 *)
(*   "commit or change"  the same, just before or just after it applies its last membership change          *)
(*   "learn"     it learns that the entries up to i are committed                                           *)
(*   "apply"     it uses configuration i from now on                                                        *)
(*   "restart"   it restarts, and knows the entries up to i to be committed                                 *)
(*   "demote"    it loses its full standing, but not its disk                                               *)
(*   "wipe"      it starts with an empty disk; i is 0 if it knows no members                                *)
(*   "ask"       the leader of this term hears its request to catch up, and appends a fence                 *)
(*   "hear"      that leader hears its request, and entry i, which doesn't exist yet, is the fence          *)
(*   "secure"    as the leader of this term, it says that the fence at i is secured                         *)
(*   "catch up"  it has full standing from now on                                                           *)
EXTENDS Raft

CONSTANT Steps
VARIABLE done

TraceInit == done = 0 /\ Init

MayWrite(b, conf) == LastConf(b) = conf \/ MayChange(b, conf)

\* The campaign of node `n` in this term that counts replies, or else those that are over.
Latest(n, term) ==
    LET all == {b \in s.bids : b.term = term /\ b.node = n}
        going == {b \in all : ~b.over}
    IN  IF going = {} THEN all ELSE going

Election(action, n, term, i) ==
    LET p == s.node[n]
        own == {b \in Latest(n, term) : Campaigns(b)}
    IN
    CASE action = "campaign" ->
           {Poll(b, {n}, b) : b \in {b \in {Bid(n, term)} : MayCampaign(n) /\ term > p.term}}
      [] action = "vote" -> {Vote(n, b) : b \in {b \in s.bids : b.term = term /\ b.node = i /\ MayVote(p, b)}}
      [] action = "confirm" -> {Answer(n, b) : b \in {b \in Latest(i, term) : MayAnswer(p, b)}}
      [] action = "call" ->
           LET round == IF i = 1 THEN "founding" ELSE "second"
           IN  {Repeat(n, b, round) : b \in {b \in own : round \in NextRounds(b)}}
      [] action = "repeat" -> {Repeat(n, b, b.round) : b \in {b \in Latest(i, term) : MayRepeat(n, b)}}
      [] action = "win" -> {Win(b, {}) : b \in {b \in own : MayWin(b)}}

\* Returns the states after a step: none if the model doesn't allow it. What a leader decided in its memory may
\* show only when it has entered a later term.
After(action, n, term, i) ==
    LET p == s.node[n]
        leader == {b \in s.leaders : b.term = term}
        own == {b \in leader : b.node = n /\ b.runs}
    IN
    CASE action = "accept" ->
           {AcceptIn(s, n, b, i, 0) : b \in {b \in leader : term >= p.term /\ i <= Len(b.log)}}
      [] action = "holds" -> IF Term(p.log) = term /\ Len(p.log) = i THEN {s} ELSE {}
      [] action = "learn" -> IF Holds(p, s.decided.log, i) THEN {[s EXCEPT !.node[n] = Committed(@, i)]} ELSE {}
      [] action = "stores" ->
           LET from == {b \in s.leaders : b.term >= p.term /\ i <= Len(b.log) /\ b.log[i][1] = term}
           IN  {AcceptIn(s, n, b, i, 0) : b \in {b \in from : \A c \in from : b.term <= c.term}}
      [] action = "write" -> {WriteIn(s, b, b, i) : b \in {b \in own : MayWrite(b, i)}}
      [] action = "commit" -> {Commit(b, i) : b \in {b \in own : i <= Len(b.log) /\ Agreed(b, i)}}
      [] action = "commit or change" ->
           {Commit(b, i)
            : b \in {b \in own : Agreed(b, i) \/ (i >= First(b) /\ Quorum(Acked(b, i), Before(p)))}}
      [] action = "apply" ->
           LET same == {j \in 0..p.commit : ConfAt(p, j) = i}
           IN  IF same = {} THEN {} ELSE {[s EXCEPT !.node[n].applied = Highest(same)]}
      [] action = "restart" -> {[s EXCEPT !.node[n].commit = i]}
      [] action = "begin" -> {[s EXCEPT !.node[n] = Member]}
      [] action = "vouch" ->
           IF p.lost THEN {} ELSE {[s EXCEPT !.node[n].standing = "full", !.node[n].vouched = TRUE]}
      [] action = "demote" -> {Restart(n)}
      [] action = "wipe" -> {Wipe(n, i)}
      [] action = "ask" -> {Ask(n, b) : b \in {b \in leader : Leads(b) /\ MayAsk(n, b)}}
      [] action = "hear" -> {Change(s, b, [b EXCEPT !.fence[n] = i]) : b \in {b \in leader : i > Len(b.log)}}
      [] action = "secure" ->
           \* A fence is also secured by a later one.
           {Secure(b, i) : b \in {b \in own : i <= b.safe \/ \E j \in i..Len(b.log) : MaySecure(b, j)}}
      [] action = "catch up" ->
           \* A blank leader has full standing as soon as it stores its first entry.
           IF p.standing = "full" \/ \E b \in s.leaders : MayCatchUp(n, b) THEN {CatchUp(n)} ELSE {}
      [] OTHER -> Election(action, n, term, i)

Follow ==
    /\ done < Len(Steps)
    /\ s' \in LET step == Steps[done + 1] IN After(step[1], step[2], step[3], step[4])
    /\ done' = done + 1

TraceNext == Follow \/ (done = Len(Steps) /\ UNCHANGED <<s, done>>)

SearchNext == Follow \/ (done = Len(Steps) /\ s' \in {s} \union Successors /\ done' = done)
SearchView == <<View, done>>
==================================================================================
