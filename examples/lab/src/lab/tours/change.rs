//! Tours about rarer cases: old data, members and disks that are replaced.

use super::{Step, Text, Tour};

pub(super) static TOURS: &[Tour] = tours! {
    "stale-read": "A stale read prevented", "避免读到旧数据"
    run "latency=100,jitter=0,heartbeat_ticks=4,check_quorum=0;0:spread;2:write=color,blue;3:cut=1;7:write=color,red;8:read=color,1;8.5:stale_read=color,1"
    at 2.36 look ["node:1", "message:Answer"]
        holds ["1.role = leader", "sent Answer 1 0", "2.durable = 1.last", "3.durable = 1.last"]
        "Node 1 leads, and a client has written color=blue."
        "节点 1 是领导者，客户端写入了 color=blue。"
    at 7.36 look ["node:3", "message:Answer"]
        holds ["1.role = leader", "1.term < 2.term", "3.role = leader", "2.leader = 3", "sent Answer 3 0"]
        "Node 1 is cut off, and the others have a new leader. There a client has written color=red. Node 1 \
         still acts as the leader of the old term, because this run switches off the check that makes it \
         step down."
        "节点 1 被隔开了，另外两个节点有了新领导者。在那边，客户端写入了 color=red。节点 1 还以旧任期的领导者自居，因为这次运行关掉了让它退位的检查。"
    at 8.16 look ["node:1", "message:Heartbeat"]
        holds ["sent Request 0 1", "1.waiting_reads = 1", "sent Heartbeat 1 2"]
        "A client asks node 1 for the color, and node 1 doesn't answer. It first asks a majority whether it \
         still leads. No confirmation arrives."
        "有客户端向节点 1 读取 color，节点 1 没有回答。它先向多数节点确认自己是否仍是领导者，却得不到确认。"
    at 8.66 look ["node:1", "message:Answer"]
        holds ["sent Answer 1 0"]
        "Another client asks for a stale read, and gets the old value, blue. Such a read needs no \
         confirmation. That is fast, and sometimes good enough, but you must ask for it."
        "另一个客户端明确要求“可以是旧数据”的读取，得到了旧值 blue。这种读取不需要确认。这样很快，有时也够用，但必须由你主动选择。"

    "joint-change": "Replace a node while the cluster works", "不停机更换节点"
    run "latency=100,jitter=0,disk=100,heartbeat_ticks=15,election_ticks=30;0:spread;4.2:replace=3,4"
    at 4.0 look ["node:3"]
        holds ["1.role = leader", "1.conf_state.voters = [1,2,3]"]
        "Node 3 will be replaced by a new node. The members are nodes 1, 2 and 3."
        "节点 3 将被新的节点换下。现在的成员是节点 1、2、3。"
    at 4.96 look ["node:4", "log:4", "message:AppendEntries"]
        holds ["1.conf_state.learners = [4]", "sent AppendEntries 1 4"]
        "Node 4 joins as a learner first. Its disk is empty, so it receives the log, but has no vote yet."
        "节点 4 先以学习者的身份加入。它的磁盘是空的，所以只接收日志，还没有投票权。"
    at 6.16 look ["node:3", "node:4"]
        holds ["1.conf_state.voters = [1,2,4]", "1.conf_state.voters_outgoing = [1,2,3]"]
        "Now there are two groups of voters: 1, 2, 3 and 1, 2, 4. Every decision needs a majority of both. \
         So there is no moment in which two groups could decide alone."
        "现在同时有两组投票成员：1、2、3 和 1、2、4。每个决定都需要两组各自的多数同意，所以任何时刻都不会有两拨节点各自作主。"
    at 8.0 look ["node:4"]
        holds ["1.conf_state.voters = [1,2,4]", "1.conf_state.voters_outgoing = []",
            "event has left the cluster"]
        "The change is done: nodes 1, 2 and 4 are the members. Node 3 is switched off."
        "变更完成：现在的成员是节点 1、2、4。节点 3 已经关闭。"

    "wiped-disk": "A wiped disk loses nothing", "磁盘被清空，数据也不丢"
    run "0:spread;2:kill=3;2.5:write=color,blue;4:wipe=2;4:kill=1;5:restart=2;5:restart=3;12:restart=1"
    at 3.5 look ["log:1", "log:2"]
        holds ["event write color=blue: done", "2.durable = 1.last", "3.last < 1.last"]
        "Two of three nodes have stored color=blue, and the client knows that it is done. Node 3 is down, \
         but nodes 1 and 2 are a majority."
        "三个节点中有两个存下了 color=blue，客户端也知道写入成功了。节点 3 没有运行，但节点 1 和节点 2 构成多数。"
    at 4.5 look ["log:1", "log:2"]
        holds ["1.state = stopped", "2.state = wiped", "2.last = 0"]
        "Node 2 loses its disk, and node 1 crashes. Now only node 1's disk has the write."
        "节点 2 的磁盘被清空，节点 1 也宕机了。现在只有节点 1 的磁盘上还有这次写入。"
    at 11.0 look ["node:2", "node:3"]
        holds ["2.state = running", "3.state = running", "2.leader = null", "3.leader = null",
            "2.standing = blank"]
        "Nodes 2 and 3 run again, but they must not elect a leader. Neither has the write, so it would be \
         lost. Node 2 has noticed its empty disk, and its vote alone can't decide an election. So they \
         wait."
        "节点 2 和节点 3 又运行起来了，但它们不能选出领导者。它们都没有那次写入，否则它就丢了。节点 2 发现自己的磁盘是空的，它的票不足以决定选举。所以它们等着。"
    at 16.0 look ["log:1", "log:2", "log:3"]
        holds ["1.role = leader", "2.commit = 1.commit", "3.commit = 1.commit", "2.standing = full"]
        "Node 1 is back with the only copy, and the others get it. The write has survived a lost disk and \
         two crashes."
        "节点 1 带着唯一的副本回来了，另外两个节点也得到了它。这次写入熬过了一块磁盘丢失和两次宕机。"
};
