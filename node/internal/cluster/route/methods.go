package route

// Method identifies an RPC between nodes. Nodes of different releases interoperate, so numbers must
// never be reused.
type Method = uint8

const (
	MethodDo    Method = 1 // propose commands (binary, do.go)
	MethodTask  Method = 2
	MethodTasks Method = 3
	MethodRenew Method = 4
	// 5 is reserved: it was the JSON lease request.
	MethodHeld      Method = 6 // leases held by a node's agents, for a shard's new leader
	MethodStats     Method = 7
	MethodAgents    Method = 8
	MethodLiveness  Method = 9
	MethodAgentGone Method = 10
	MethodWhy       Method = 11
	MethodCosign    Method = 12
	MethodPacks     Method = 13
	MethodSteal     Method = 14 // request leases for the idle agents on the calling node
	MethodSessions  Method = 15 // some agents' sessions on a node
	MethodRenewMany Method = 40

	MethodLease Method = 238 // MethodSteal with a binary request; needs ledger format 3

	MethodBodies  Method = 60 // payloads of leased tasks, for a node without a replica
	MethodRecords Method = 61
	MethodShard   Method = 62 // a shard's membership status, from its leader
	MethodChange  Method = 63 // change a shard's membership, on its leader
	MethodHosts   Method = 64 // list a node's replicas
	MethodCreate  Method = 65 // create a replica
	MethodDrop    Method = 66 // drop a replica
	MethodDamage  Method = 74 // a node's report on its damaged files
	MethodRetired Method = 67
	MethodNodes   Method = 68 // an operation on nodes, on the control shard's leader

	MethodPressure     Method = 78 // how short a node is of disk space or memory
	MethodSpaceDemands Method = 79 // how much finished data a node needs deleted

	MethodReturnLeases   Method = 90
	MethodHolding        Method = 91
	MethodJournal        Method = 92 // extent of a node's journal for a shard
	MethodAgentUsage     Method = 93
	MethodLeasesOf       Method = 94 // an agent's leases in a shard
	MethodRetention      Method = 97
	MethodStealUnstarted Method = 110
	MethodMove           Method = 111
	MethodLeaseIsolated  Method = 112 // one task that keeps losing its agent; needs ledger format 6
	MethodIsolation      Method = 113 // probe or take over an agent's isolation

	MethodHead  Method = 120 // head of an audit log
	MethodLinks Method = 121
	MethodLeaf  Method = 122
	MethodFind  Method = 123
	MethodNote  Method = 46

	MethodNewest  Method = 124 // list tasks, newest first
	MethodOutput  Method = 125 // store or delete a copy of a task's output
	MethodOutputs Method = 126 // read stored task output

	MethodStreamAppend Method = 127 // add text to a step's stream, on the shard's leader
	MethodStreamCopy   Method = 128 // exchange the text of streams between replicas
	MethodStreamRead   Method = 129 // the next events of a stream, for a node without a replica
	MethodFileRead     Method = 133 // a file's description and one of its parts

	MethodFormats      Method = 130 // a node's newest supported ledger format, and those of the shards it leads (package upgrade)
	MethodDerived      Method = 45  // list the tasks that were created from a task
	MethodRetryPlan    Method = 134 // what a retry would do to a task's steps
	MethodShardTime    Method = 177 // a shard's ledger time, as the cutoff of a bulk operation
	MethodMatchesKey   Method = 131 // check that a request matches the task that has its idempotency key
	MethodRelatedTasks Method = 135 // unfinished tasks of a session or parent
	MethodFleetRows    Method = 239 // the rows that the purge of a fleet deletes; needs ledger format 6

	MethodCoveredChildren Method = 136 // the children that a workflow's undo steps cover; needs ledger format 6

	MethodRelatives Method = 137 // the session members and dependents that keep finished tasks

	MethodEarlierRetry Method = 138 // a retry request that a task remembers; needs ledger format 8

	MethodCallbackConflict Method = 139 // whether a retry or fork would part a callback's URL from its effect; needs ledger format 9

	MethodQueueAhead Method = 145 // the tasks of a shard that go before a task of another one

	MethodAgentPage Method = 132 // one page of agents

	MethodReservations    Method = 150 // reservations that match a filter, in the shards a node leads
	MethodReservation     Method = 151 // reservations by ID, and agent presence
	MethodHolders         Method = 152 // agents that hold tasks of a shard
	MethodReservationRule Method = 153 // a fleet's reservation policy

	MethodTokens    Method = 140
	MethodTokenUses Method = 141 // last use of each token on a node

	MethodClusterKey Method = 142 // fetch a cluster key for a member that lacks it
	MethodKeyring    Method = 143 // CAs that a node trusts

	MethodIdentity Method = 144 // an agent's key

	MethodAutoApprove Method = 215 // a node's --auto-approve patterns
	MethodPrompts     Method = 207 // the MCP prompts that a node has forwarded although a rule names them
	MethodBarAgent    Method = 216 // keeps a task from an agent that its approver runs
	MethodApprovers   Method = 214 // the people whom the rules allow to approve a task; needs ledger format 5

	MethodPitfalls Method = 180
	MethodMessages Method = 181 // pending messages for a recipient
	MethodLeaders  Method = 182 // fleet leaders

	MethodCredentials Method = 183
	MethodBudgets     Method = 186
	MethodCosts       Method = 187 // costs of proxied calls
	MethodHeldTasks   Method = 185 // tasks leased by a node's agents, for access checks
	MethodLastLoss    Method = 213 // end of a shard's latest lost history; needs ledger format 6
	MethodLeaseEpoch  Method = 212 // epoch of a task's current lease; needs ledger format 7
	MethodLogPosition Method = 184 // position of a shard's last record

	MethodGates      Method = 188 // quality gates
	MethodBlueprints Method = 189

	MethodEvaluatePacks Method = 246 // evaluate rule packs for a slim node
	MethodEvaluateGate  Method = 247 // evaluate a quality gate for a slim node

	MethodScheduleCursors Method = 210 // the progress of schedules, from their shard's leader

	MethodIdleAgents Method = 34  // which of some agents could start a task now
	MethodEvidence   Method = 35  // an agent's results by capability and version
	MethodActivities Method = 175 // agents that are working or backing off on a node
	MethodUnreadable Method = 176 // whether another agent should try a task that its holder cannot read

	MethodAutonomy  Method = 172 // a fleet's autonomy settings
	MethodTrustDays Method = 170 // an agent's score by day

	MethodPendingAttempts Method = 171 // count or replicate a replica's attempts that the trust scores lack

	MethodQuota      Method = 220 // admit tasks under a fleet's quota, on the control shard's leader
	MethodFleetUsage Method = 221 // a fleet's waiting tasks in a shard
	MethodKnownKeys  Method = 222 // which idempotency keys may be in use in a shard
	MethodFleetStats Method = 205 // like MethodStats, for some fleets only

	MethodLimitUsage Method = 25 // usage of the concurrency and rate limits in a home shard

	MethodLanes      Method = 230 // tells a node that its agents have tasks in their lanes
	MethodLastHolder Method = 231 // the agent that holds or last held a task

	MethodHandoff  Method = 160 // one handoff, by task and number
	MethodHandoffs Method = 161 // handoffs of unfinished tasks, by shard

	MethodBackup     Method = 217 // a shard's snapshot, from its leader (package transfer)
	MethodCut        Method = 219 // one phase of a backup's consistent cut
	MethodCutShard   Method = 223 // a shard's snapshot in such a cut (package transfer)
	MethodInspectLog Method = 218 // verify a node's audit log, or read its heads (package transfer)

	MethodSteps     Method = 248 // a task's steps
	MethodQuestions Method = 249 // a shard's open questions

	MethodKeyed     Method = 241 // a workflow's key, or published values; this and the next need ledger format 5
	MethodKeyedList Method = 242 // a shard's keys

	MethodPassesOn   Method = 36 // which idempotency keys a former owner lacks; this and the next two need ledger format 4
	MethodFence      Method = 37 // what a new shard inherits from its parent
	MethodSaveShards Method = 38 // waits until a node has stored the number of shards

	MethodDelegate   Method = 50 // makes a link's leases last until it reports; this and the next three need ledger format 6
	MethodLinkLeases Method = 51 // a link's leases in a shard
	MethodLinkStates Method = 52 // every link's state and last contact
	MethodLinkCounts Method = 53 // every link's waiting and held tasks in a shard

	MethodLinkUpload Method = 54 // stores a part of a payload, or returns the whole; needs ledger format 7

	MethodLinkKeyHolder Method = 55 // the copy that has a link's key; needs ledger format 8

	MethodLeave    Method = 69 // drains the clients of a node that is being removed
	MethodStepDown Method = 70 // transfers a shard's leadership away from such a node

	MethodCatchUp Method = 200 // waits until a node has applied the control shard's acknowledged writes
)

// Kinds of best-effort notifications between nodes.
const (
	NotifyDepths           uint8 = 1
	NotifyConfirm          uint8 = 3 // confirms receipt of leases; replaces the JSON kind 2
	NotifySession          uint8 = 40
	NotifyRevoked          uint8 = 41 // revoked leases of agents whose session may be on another node
	NotifyLoad             uint8 = 50 // an agent's reported load; sent by older releases
	NotifyLoads            uint8 = 170
	NotifyLeads            uint8 = 60
	NotifyClock            uint8 = 61 // the sender's clock reading
	NotifyIdle             uint8 = 93
	NotifyStealable        uint8 = 94
	NotifyIdleAgents       uint8 = 95  // only older releases send it
	NotifyRemoteAssignment uint8 = 96  // leases assigned to an idle agent
	NotifyWitness          uint8 = 97  // leases still held by agents without a session
	NotifyBusy             uint8 = 184 // a credential's upstream service asked callers to back off
	NotifyDisconnect       uint8 = 146 // disconnect an agent
	NotifyInbox            uint8 = 160 // changed inboxes and handoffs

	NotifyOutput uint8 = 125 // a task's log has grown

	NotifyKeyOwners uint8 = 230 // the agents that last served affinity keys

	NotifyQuotaUsed uint8 = 220 // the tasks that a quota admitted were proposed

	NotifyThrottled uint8 = 187 // a proxied call was refused until a known time
	NotifyHold      uint8 = 30  // calls for one model of a credential are held back, or no longer; replaces NotifyBusy

	NotifyCredit        uint8 = 10 // an agent's free slots; this and the next three need ledger format 4
	NotifyGrants        uint8 = 11 // the responses to credits
	NotifyStart         uint8 = 12 // an agent has started a task
	NotifyStartRejected uint8 = 13 // returns a NotifyStart for a lease that the leader does not know
	// 255 is reserved by package peer.
)
