//! Tours about a working cluster, and about failures that it survives or doesn't.

use super::{Step, Text, Tour};

pub(super) static TOURS: &[Tour] = tours! {
    "write": "A write, step by step", "一次写入，一步一步看"
    run "latency=200,jitter=0,disk=100,heartbeat_ticks=15,election_ticks=30;0:spread;7.4:write=color,blue"
    at 7.36 look ["node:1"]
        holds ["1.role = leader", "2.leader = 1", "3.leader = 1"]
        "Three servers keep the same data, so that one of them can fail. Node 1 is the leader: it receives \
         all writes. The others follow it."
        "三台服务器保存同样的数据，这样坏了一台也不要紧。节点 1 是领导者，所有写入都交给它；其他节点跟随它。"
    at 7.5 look ["message:Request"]
        holds ["sent Request 0 1"]
        "A client sends a write to the leader: color=blue."
        "客户端把写入请求 color=blue 发给领导者。"
    at 7.64 look ["log:1"]
        holds ["1.last > 2.last", "1.last > 1.durable"]
        "The leader appends the write to its log, as a new entry. The cell is dashed until the entry is on \
         the leader's disk."
        "领导者把它作为一个新条目追加到自己的日志里。条目写入磁盘之前，格子的边框是虚线。"
    at 7.7 look ["message:AppendEntries"]
        holds ["sent AppendEntries 1 2", "sent AppendEntries 1 3"]
        "At the same time, the leader sends the entry to both followers."
        "与此同时，领导者把这个条目发给两个跟随者。"
    at 7.84 look ["log:2", "log:3"]
        holds ["2.last = 1.last", "3.last = 1.last", "2.durable < 2.last"]
        "The followers append the entry to their logs, and store it as well."
        "跟随者把条目追加到自己的日志里，同样写入磁盘。"
    at 8.0 look ["message:AppendEntriesReply"]
        holds ["2.durable = 2.last", "sent AppendEntriesReply 2 1", "1.commit < 1.last"]
        "Each follower answers as soon as the entry is safe on its disk."
        "条目一旦安全落盘，跟随者就答复领导者。"
    at 8.14 look ["log:1"]
        holds ["1.commit = 1.last", "2.commit < 2.last"]
        "Now a majority has the entry, so it is committed. No single crash can undo it any more."
        "现在多数节点都有了这个条目，所以它已提交。任何一个节点宕机都不会再让它消失。"
    at 8.2 look ["message:Answer"]
        holds ["1.applied = 1.last", "sent Answer 1 0"]
        "The leader changes its data, and tells the client that the write is done."
        "领导者更新自己的数据，并告诉客户端：写好了。"
    at 8.36 look ["log:2", "log:3"]
        holds ["2.applied = 1.applied", "3.applied = 1.applied", "event write color=blue: done"]
        "The followers learn that the entry is committed, and change their data, too. All three nodes are \
         equal again."
        "跟随者得知这个条目已提交，也更新自己的数据。三个节点又完全一样了。"

    "heartbeats": "Heartbeats, terms and elections", "心跳、任期与选举"
    run "latency=100,jitter=0,heartbeat_ticks=4;0:spread;2:timer=2,19;4:pause=1;8:resume=1"
    at 2.96 look ["message:Heartbeat"]
        holds ["1.role = leader", "2.leader = 1", "3.leader = 1", "sent Heartbeat 1 2", "sent Heartbeat 1 3"]
        "The leader sends heartbeats to its followers. These short messages only say that it is still \
         there."
        "领导者向跟随者发送心跳。这种很短的消息只说一件事：我还在。"
    at 3.84 look ["node:2", "node:3"]
        holds ["2.election.elapsed < 2", "3.election.elapsed < 2", "1.term = 1"]
        "Each heartbeat resets the followers' timers. The timers are the arcs around the nodes. As long as \
         they never fill up, no follower wants to lead."
        "每次心跳都让跟随者的计时器归零。计时器就是节点外圈的弧线。只要它们走不满，就没有跟随者想当领导者。"
    at 5.0 look ["node:2", "node:3"]
        holds ["1.state = paused", "2.election.elapsed > 8", "3.election.elapsed > 8"]
        "The leader freezes, and no heartbeat arrives any more. The arcs fill up. They have random lengths, \
         so that one is usually full before the other."
        "领导者卡死了，心跳不再到来。弧线慢慢走满。计时器的长短是随机的，所以通常有一个先走满。"
    at 5.6 look ["node:3", "message:RequestVote"]
        holds ["3.role = candidate", "3.term = 2", "2.term = 1", "sent RequestVote 3 2"]
        "Node 3 becomes a candidate: it asks for votes in a new term. Terms are numbered periods, and each \
         one has at most one leader. The cells of a log show the terms of their entries."
        "节点 3 成为候选人：它在新的任期里要票。任期是带编号的时期，每个任期最多有一个领导者。日志格子里的数字就是条目的任期。"
    at 6.0 look ["node:2", "node:3"]
        holds ["3.role = leader", "3.term = 2", "2.vote = 3", "2.leader = 3"]
        "Node 2 has voted for node 3, so node 3 leads. Two votes of three are a majority."
        "节点 2 投票给节点 3，所以节点 3 当选。三票中的两票就是多数。"
    at 8.5 look ["node:1"]
        holds ["1.role = follower", "1.term = 2", "1.leader = 3"]
        "The old leader wakes up, and follows the new one. It still believed that it leads, but the first \
         message of the newer term corrected it."
        "旧领导者醒来，跟随了新领导者。它本来还以为自己在领导，但第一条来自新任期的消息纠正了它。"

    "one-down": "One node fails: all goes on", "坏一个节点：照常工作"
    run "latency=100,jitter=0,heartbeat_ticks=3;0:spread;2.5:kill=3;4.1:write=color,blue;6:restart=3"
    at 3.5 look ["node:1", "node:2"]
        holds ["1.role = leader", "2.leader = 1", "3.state = stopped"]
        "Node 3 has crashed, but two of three nodes are left. That is still a majority."
        "节点 3 宕机了，但三个节点还剩两个。这仍然是多数。"
    at 4.46 look ["log:1", "log:2", "message:Answer"]
        holds ["sent Answer 1 0", "1.commit = 1.last", "2.durable = 1.last", "3.last < 1.last"]
        "A client writes, and gets its answer as fast as ever. The entry is on two disks of three, and that \
         is enough."
        "客户端写入数据，和平时一样很快得到回答。条目已在三块磁盘中的两块上，这就够了。"
    at 6.56 look ["log:3", "message:AppendEntries"]
        holds ["3.state = running", "3.last < 1.last", "sent AppendEntries 1 3"]
        "Node 3 is back, and the leader sends it the entry that it missed."
        "节点 3 回来了，领导者把它错过的条目补给它。"
    at 7.0 look ["log:1", "log:2", "log:3"]
        holds ["3.last = 1.last", "3.applied = 1.applied"]
        "All three logs are equal again. The clients never noticed the crash."
        "三份日志又完全一样了。客户端根本没有察觉到这次宕机。"

    "two-down": "Two nodes fail: the client doesn't know", "坏两个节点：客户端无从得知"
    run "latency=100,jitter=0,heartbeat_ticks=4;0:spread;3:kill=2;3:kill=3;3.1:write=color,blue;8:restart=2;8:timer=2,40"
    at 3.26 look ["log:1", "message:AppendEntries"]
        holds ["1.last > 1.commit", "2.state = stopped", "3.state = stopped", "sent AppendEntries 1 2"]
        "Two nodes have crashed, and a client writes color=blue. The leader appends the entry and sends it, \
         but no follower is left to store it."
        "两个节点宕机了，这时客户端写入 color=blue。领导者追加了条目并发送出去，但已经没有跟随者能存下它。"
    at 7.0 look ["node:1", "log:1"]
        holds ["event no answer, so the client doesn't know", "1.last > 1.commit", "1.leader = null"]
        "One copy of three is no majority, so the client gets no answer. If node 1 said \"done\" and then \
         lost its disk, the others would return without the write."
        "三份里只有一份，不是多数，所以客户端得不到回答。假如节点 1 说“写好了”，随后磁盘坏了，另外两个节点回来时就没有这次写入。"
    at 7.6 look ["node:1"]
        holds ["1.leader = null", "2.state = stopped", "3.state = stopped"]
        "Node 1 can't even know whether the others have crashed. Perhaps only the network between them is \
         broken. Then the other two are a majority, and may accept something else. So one node alone must \
         not decide."
        "节点 1 甚至不知道另外两个是不是真的宕机了。也许只是网络断了。那样的话，它们两个就是多数，可能接受了别的值。所以一个节点不能独自作主。"
    at 12.0 look ["log:1", "log:2"]
        holds ["1.role = leader", "1.commit = 1.last", "2.last = 1.last", "3.state = stopped"]
        "Node 2 is back, and now the old write is done after all. Two nodes are a majority again. So \"no \
         answer\" never means \"not done\"."
        "节点 2 回来了，那次旧的写入最终还是完成了。两个节点又构成多数。所以“没有回答”绝不等于“没有写入”。"
    at 13.0 look ["node:1", "node:2", "node:3"]
        holds ["1.role = leader", "2.leader = 1", "3.state = stopped"]
        "So three nodes survive one failure, but not two. Two are a majority of three, and one isn't. Five \
         nodes survive two failures. Four survive only one, because their majority is three."
        "所以，三个节点能承受一个故障，承受不了两个。两个是三个里的多数，一个不是。五个节点能承受两个故障；四个节点只能承受一个，因为它们的多数是三个。"
};
