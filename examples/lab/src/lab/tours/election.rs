//! Tours about elections.

use super::{Step, Text, Tour};

pub(super) static TOURS: &[Tour] = tours! {
    "alone": "One node can't win", "一个节点选不出领导者"
    run "latency=100,jitter=0,pre_vote=0;0:kill=2;0:kill=3;0:timer=1,10"
    at 0.6 look ["node:1"]
        holds ["1.role = follower", "1.leader = null", "2.state = stopped", "3.state = stopped"]
        "Only one of three nodes is running, and there is no leader. No heartbeat resets the arc around \
         node 1, so it fills up."
        "三个节点中只有一个在运行，没有领导者。没有心跳让节点 1 外圈的弧线归零，它就慢慢走满。"
    at 0.98 look ["node:1", "message:RequestVote"]
        holds ["1.role = candidate", "1.term = 1", "1.vote = 1", "sent RequestVote 1 2",
            "sent RequestVote 1 3"]
        "Node 1 becomes a candidate. It begins term 1, votes for itself, and asks both other nodes for \
         their votes."
        "节点 1 成为候选人。它开启第 1 个任期，先投自己一票，再向另外两个节点要票。"
    at 6.0 look ["node:1"]
        holds ["1.role = candidate", "1.term > 2", "1.commit = 0"]
        "Nothing comes back, so node 1 never wins. It has one vote, and a majority of three is two. It \
         tries again in a new term, and again."
        "没有任何回音，所以节点 1 始终选不上。它只有一票，而三个节点的多数是两票。它换一个新任期再试，一次又一次。"
    at 8.0 look ["node:1", "node:2", "node:3"]
        holds ["1.role = candidate", "1.leader = null"]
        "No majority means no leader, and that is intended. The others might be alive behind a broken \
         network, with a leader of their own. Two leaders would accept contradicting data."
        "没有多数，就没有领导者，这是有意为之。另外两个节点也许只是被断开的网络隔开，早已有了自己的领导者。两个领导者会接受互相矛盾的数据。"

    "majority": "A second node makes a majority", "第二个节点凑成多数"
    run "latency=100,jitter=0,pre_vote=0;0:kill=2;0:kill=3;0:timer=1,10;2.5:restart=2;2.5:timer=2,30"
    at 2.08 look ["node:1", "message:RequestVote"]
        holds ["1.role = candidate", "2.state = stopped", "3.state = stopped"]
        "Node 1 is alone, and asks for votes that no other node can give."
        "节点 1 孤零零的，向谁要票都得不到回应。"
    at 2.9 look ["node:2"]
        holds ["2.state = running", "2.role = follower", "2.vote = null"]
        "Now node 2 starts, and has a vote to give. It will say yes to the first node that asks, if that \
         node's log is as complete as its own."
        "现在节点 2 启动了，手里有一票。谁先来要票，只要对方的日志不比它的旧，它就投给谁。"
    at 4.08 look ["node:2", "message:RequestVoteReply"]
        holds ["2.vote = 1", "sent RequestVoteReply 2 1", "1.role = candidate"]
        "Node 1 has asked once more, and node 2 answers yes."
        "节点 1 再次要票，节点 2 答复：同意。"
    at 5.0 look ["node:1", "node:2"]
        holds ["1.role = leader", "2.leader = 1", "1.term = 2.term", "3.state = stopped"]
        "Two votes of three are a majority, so node 1 leads. Two majorities of three nodes always share a \
         node, and each node votes only once in a term. That is why a term can't have two leaders."
        "三票中的两票就是多数，所以节点 1 当选。在三个节点里，任意两个多数至少有一个共同的节点，而每个节点在一个任期里只投一次票。所以一个任期里不可能出现两个领导者。"

    "lost-majority": "A leader that loses its majority", "失去多数的领导者"
    run "latency=100,jitter=0,heartbeat_ticks=4;0:spread;3:kill=2;3:kill=3;5:write=color,blue"
    at 2.66 look ["node:1", "message:HeartbeatReply"]
        holds ["1.role = leader", "sent HeartbeatReply 2 1", "sent HeartbeatReply 3 1"]
        "All is well: both followers answer the leader's heartbeats."
        "一切正常：两个跟随者都在回应领导者的心跳。"
    at 3.36 look ["node:1", "message:Heartbeat"]
        holds ["1.role = leader", "2.state = stopped", "3.state = stopped"]
        "Both followers have crashed, but node 1 doesn't know that yet. It still leads, and waits for \
         answers."
        "两个跟随者都宕机了，但节点 1 还不知道。它仍然以领导者自居，等着回应。"
    at 4.0 look ["node:1"]
        holds ["event stepped down", "1.leader = null"]
        "No majority has answered for a while, so node 1 steps down. Perhaps the others have a new leader \
         by now."
        "好一会儿都没有多数节点回应，于是节点 1 主动退位。说不定别的节点已经有了新的领导者。"
    at 5.13 look ["node:1", "message:Refusal"]
        holds ["sent Refusal 1 0", "1.leader = null"]
        "A client wants to write, and node 1 refuses at once. That is an honest answer: the client knows \
         that nothing was written."
        "有客户端想写入数据，节点 1 立刻拒绝。这是诚实的回答：客户端确切地知道什么都没有写进去。"

    "pre-vote": "Ask before you campaign", "参选之前先问一声"
    run "latency=100,jitter=0,heartbeat_ticks=4;0:spread;2:cut=3;9:heal"
    at 2.9 look ["node:3"]
        holds ["1.role = leader", "event is cut off", "3.term = 1", "3.election.elapsed > 5"]
        "Node 3 is cut off from the others. It hears no heartbeats, and its arc fills up."
        "节点 3 与其他节点断开了。它收不到心跳，弧线开始走满。"
    at 7.68 look ["node:3", "message:PreVote"]
        holds ["3.role = pre-candidate", "3.term = 1", "sent PreVote 3 1", "sent PreVote 3 2"]
        "Node 3 would like to lead, but first it only asks whether it could win. This is the pre-vote. No \
         answer arrives, so it doesn't begin a new term."
        "节点 3 想当领导者，但它先只问一句能不能赢。这就是预投票。没有回答，它就不开启新任期。"
    at 11.0 look ["node:1", "node:3"]
        holds ["1.role = leader", "1.term = 1", "3.leader = 1"]
        "The network works again, and node 3 simply follows. Without pre-vote it would return with a higher \
         term, and depose a leader that works well. To compare, end the tour, and switch pre_vote off under \
         \"Run\"."
        "网络恢复后，节点 3 直接跟随原来的领导者。如果没有预投票，它会带着更高的任期回来，把好好工作的领导者赶下台。想对比的话，请结束导览，在“过程”里关掉 pre_vote。"
};
