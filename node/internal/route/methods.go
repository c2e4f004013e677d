package route

// Method numbers what one node asks of another over the peer connection. Nodes
// of different versions speak to one another: a number is never given to
// anything else.
type Method = uint8

const (
	MethodDo    Method = 1 // propose commands (binary, do.go)
	MethodTask  Method = 2
	MethodTasks Method = 3
	MethodRenew Method = 4
	// 5 asked for leases and was answered in JSON
	MethodHeld      Method = 6 // what agents hold of a shard, for its new leader
	MethodStats     Method = 7
	MethodAgents    Method = 8
	MethodSeen      Method = 9
	MethodGone      Method = 10
	MethodWhy       Method = 11
	MethodCosign    Method = 12
	MethodPacks     Method = 13
	MethodSteal     Method = 14 // leases for an idle node's agents (grantwire.go)
	MethodRenewMany Method = 40

	MethodBodies  Method = 60 // of leased tasks, for a node without a replica
	MethodRecords Method = 61
	MethodShard   Method = 62 // how a shard's members stand, on its leader
	MethodChange  Method = 63 // one change of a shard's members, on its leader
	MethodHosts   Method = 64 // which replicas a node has
	MethodCreate  Method = 65 // make a replica
	MethodDrop    Method = 66 // put one away
	MethodRetired Method = 67
	MethodNodes   Method = 68 // an operation on nodes, on the control shard's leader

	MethodGiveBack  Method = 90
	MethodHolding   Method = 91
	MethodJournal   Method = 92 // how much of a shard's journal a node has
	MethodElsewhere Method = 93
	MethodLeasesOf  Method = 94 // an agent's leases in a shard
	MethodRetention Method = 97
	MethodRob       Method = 110
	MethodMove      Method = 111

	MethodHead  Method = 120 // of an audit log, from a node that has it
	MethodLinks Method = 121
	MethodLeaf  Method = 122
	MethodFind  Method = 123

	MethodNewest  Method = 124 // tasks, the newest first (newest.go)
	MethodOutput  Method = 125 // keep a copy of what work on a task wrote, or forget it (output_ops.go)
	MethodOutputs Method = 126 // what of it is kept

	MethodFormats Method = 130 // which ledger format a node reads, and what it leads (format.go)
	MethodMeans   Method = 131 // whether a request means what its key's task was asked for
	MethodKin     Method = 135 // open tasks of a session, or with a parent

	MethodAgentPage Method = 132 // a part of the agents

	MethodReservations    Method = 150 // those that a filter selects, of the shards that a node leads
	MethodReservation     Method = 151 // some by their IDs, and who is around
	MethodHolders         Method = 152 // which agents hold tasks of a shard
	MethodReservationRule Method = 153 // how a fleet's are decided

	MethodTokens    Method = 140
	MethodTokenUses Method = 141 // when a node was last asked with which token

	MethodClusterKey Method = 142 // a key of the cluster, for a member that lacks it
	MethodKeyring    Method = 143 // which authorities a node takes

	MethodIdentity Method = 144 // an agent's key

	MethodPitfalls Method = 180
	MethodMessages Method = 181 // that wait for somebody
	MethodLeaders  Method = 182 // of fleets

	MethodCredentials Method = 183
	MethodBudgets     Method = 186
	MethodCosts       Method = 187 // of calls with credentials
	MethodWorking     Method = 185 // tasks that agents hold through a node, to know what they may
	MethodPlace       Method = 184 // where a shard's records end

	MethodGates      Method = 188 // that results have to pass
	MethodBlueprints Method = 189

	MethodActivities Method = 175 // which agents work or back off at a node

	MethodAutonomy  Method = 172 // a fleet's
	MethodTrustDays Method = 170 // an agent's score by day

	MethodHandoff  Method = 160 // one, by its task and number
	MethodHandoffs Method = 161 // those of tasks that have not ended, by shard
)

// Notifications between nodes, which may be lost.
const (
	NotifyDepths  uint8 = 1
	NotifyConfirm uint8 = 3 // leases that arrived (grantwire.go); as 2 in JSON
	NotifySession uint8 = 40
	NotifyLoad    uint8 = 50 // what an agent says of its load; told by earlier releases
	NotifyLoads   uint8 = 170
	NotifyLeads   uint8 = 60
	NotifyClock   uint8 = 61 // what the sender's clock shows
	NotifyIdle    uint8 = 93
	NotifySpare   uint8 = 94
	NotifyWaits   uint8 = 95  // agents that wait
	NotifyGift    uint8 = 96  // leases for one of them
	NotifyWitness uint8 = 97  // leases that last, of agents without a session
	NotifyBusy    uint8 = 184 // the origin of a credential wants no calls for a while
	NotifyCut     uint8 = 146 // an agent whose connection is to break
	NotifyMail    uint8 = 160 // whose inbox has changed, and which handoffs

	NotifyThrottled uint8 = 187 // a proxied call was refused until a known time
)
