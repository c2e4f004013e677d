package ledger

import (
	"reflect"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/task"
)

// fullCommands returns two of each command: one with every field set and one empty.
func fullCommands() []Command {
	id, parent := NewTaskID(3, 1_790_000_000_000, 0x0123456789abcdef), NewTaskID(4, 1_790_000_000_001, 7)
	spec := Spec{Fleet: "fleet", Action: "vet", Target: "go:net/http", Description: "über", Input: []byte(`{"a":1}`), Context: []byte(`[]`),
		Priority: PriorityCritical, Guarantee: AtLeastOnce, Key: "key", DeadlineMillis: 1_790_000_100_000, NotBeforeMillis: 1_790_000_050_000,
		After: []TaskID{parent, id}, LeaseMillis: 60_000, Retry: RetryPolicy{MaxRetries: 300, Backoff: BackoffLinear, InitialDelayMillis: 1000, MaxDelayMillis: -1},
		Reversible: true, Rollback: []byte(`{"r":1}`), Verify: []byte(`{"v":1}`), Approval: []byte(`{"p":1}`), Compliance: []byte(`{"c":1}`),
		Session: "s1", Parent: parent, SubmittedBy: "alice"}
	node := Node{RaftID: 1<<64 - 1, NodeID: "n1", PeerAddr: "127.0.0.1:7701", APIAddr: "127.0.0.1:7700", GossipAddr: "127.0.0.1:7702", Version: "v0.1.0"}
	up, join := NodeUp(node), NodeJoin(node)
	full := []Command{
		&Submit{ID: id, RequestHash: RequestHash(&spec), Spec: spec},
		&Complete{ID: id, Agent: "w1", Epoch: 1<<53 + 1, Result: []byte(`{"ok":true}`), AssignedMillis: 1_790_000_000_002, StartedMillis: 1_790_000_000_003, StolenFrom: "n2", Node: "n1"},
		&Fail{ID: id, Agent: "w1", Epoch: 1 << 63, Result: []byte(`{}`), Error: "exit status 1", Retryable: true, AssignedMillis: 1, StartedMillis: 2, StolenFrom: "n2", Node: "n1"},
		&Expire{ID: id, Agent: "w1", Epoch: 9, Reason: ReasonAgentLost},
		&Due{ID: id},
		&Timeout{ID: id},
		&Cancel{ID: id, By: "bob", Reason: "wrong"},
		&Retry{ID: id, By: "bob"},
		&Refused{ID: id, Agent: "w2", Epoch: 8, Verb: "renew", Code: StaleLease},
		&ClusterInit{ClusterID: [16]byte{1, 2, 3, 15: 16}, Name: "quorate", Shards: 5, Members: []Node{node, {RaftID: 2, NodeID: "n2"}}},
		&up,
		&NodeRemove{RaftID: 77, By: "bob"},
		&AgentRegister{ID: "w1", Manifest: []byte(`{"agent_id":"w1"}`), Capabilities: []CapabilitySpec{{Action: "vet", Target: "*", ConfidenceMillis: 930, MaxConcurrent: 4}, {Action: "lint", Target: "go"}}, MaxTasks: 8},
		&AgentState{ID: "w1", State: AgentDraining, Reason: "asked to", Incarnation: 12},
		&AgentDeregister{ID: "w1"},
		&ClusterRestored{ClusterID: [16]byte{1, 2, 3, 15: 16}, From: [16]byte{9, 15: 1}, Name: "quorate", Shards: 5,
			Members: []Node{node, {RaftID: 2, NodeID: "n2"}}, EpochFloor: 1<<53 - 1, Source: "backup of 2026-11-23"},
		&AuditFormat{Version: 2},
		&Format{Version: Format2},
		&Interrupt{ID: id, TimedOut: true, By: "bob", Reason: "wrong", Agent: "w1", Epoch: 1<<53 + 1, AssignedMillis: 1_790_000_000_002, StartedMillis: 1_790_000_000_003},
		&Restate{ID: id, Was: [32]byte{1, 31: 2}, RequestHash: RequestHash(&spec), Context: []byte(`{"performs":{"command":["true"]}}`)},
		&Evict{BeforeMillis: 1_790_000_000_000, IDs: []TaskID{id, parent}},
		&EvictSettled{BeforeMillis: 1_790_000_000_000, IDs: []TaskID{id, parent}},
		&FleetRetention{Fleet: "fleet", Remove: true, TaskMillis: 72 * 3600_000, KeyMillis: 24 * 3600_000, By: "bob"},
		&FleetRecords{Fleet: "fleet", Remove: true, Millis: 72 * 3600_000, Drop: true, By: "bob"},
		&Recall{Fleet: "fleet", Key: "k1", RequestHash: RequestHash(&spec), Agent: "w1", Node: "n1", Instance: "i1"},
		&Erase{ID: id, By: "bob", Reason: "request 7"},
		&NodeKey{RaftID: 7, Key: "n1.0000000000000007+01234567+AQ=="},
		&PlacementInit{Members: []uint64{1<<63 - 1, 2}},
		&NodeAdmit{NodeID: "n4", PeerAddr: "127.0.0.1:7711", By: "bob"},
		&join,
		&NodeState{RaftID: 300, State: MemberDraining, By: "bob"},
		&NodeRetire{RaftID: 1 << 40},
		&NodeUninvite{NodeID: "n4", By: "bob"},
		&PackPut{Name: "p@1", Text: []byte("pack: p"), By: "bob"},
		&PackRemove{Name: "p@1", By: "bob"},
		&FleetBind{Fleet: "fleet", Packs: []string{"p@1", "q@2"}, By: "bob"},
		&TokenPut{Hash: [32]byte{1, 31: 2}, Name: "ann", Roles: []string{"approver"}, Fleet: "fleet", Agents: []string{"w-*"}, EndMillis: 1_790_000_000_000, By: "bob"},
		&TokenRemove{Hash: [32]byte{1, 31: 2}, By: "bob"},
		&RekeyBegin{From: "sha256:01", To: "sha256:02", Old: []byte{1}, Cross: []byte{2}, By: "bob"},
		&RekeyStep{To: "sha256:02", Stage: RekeyUse},
		&IdentityPut{Agent: "w1", Key: [32]byte{1, 31: 2}, About: []byte(`{"owner":"ann"}`), EndMillis: 1_790_000_000_000, By: "bob"},
		&IdentityRotate{Agent: "w1", Old: [32]byte{1, 31: 2}, Key: [32]byte{3, 31: 4}, By: "bob"},
		&IdentityState{Agent: "w1", Status: IdentityRevoked, Reason: "lost", By: "bob"},
		&AgentPermit{Agent: "w1", Capabilities: []string{"vet:go", "lint:*"}, By: "bob"},
		&AgentOpinion{About: "w1", From: "w2", Rating: 450, By: "w2"},
		&Ruled{ID: id, Fleet: "fleet", Capability: "vet:go", Guarantee: ExactlyOnce, By: "alice", Code: ComplianceRefused, Packs: "p@1,q@2", Detail: "rule r: m",
			Evidence: "input.a sha256:00", Regulations: []string{"GDPR Art. 17"}, Classification: "personal", RequestHash: RequestHash(&spec)},
	}
	full = append(append(full, fullCompressedCommand(id)), fullTxnCommands(id, parent, spec)...)
	full = append(full, fullReservationCommands(id, parent)...)
	full = append(append(append(full, fullCollaborationCommands()...), fullStepCommands(id, parent, spec)...), fullLimitCommands(id)...)
	full = slices.Concat(full, fullCredentialCommands(), fullReplicationCommands(node), fullGrowthCommands(), fullOutageCommands(id))
	full = append(append(full, fullOutletCommands()...), fullResourceAndTallyCommands()...)
	full = append(append(full, fullGateCommands(id, spec)...), fullCertificateCommands()...)
	for _, c := range full[:len(full):len(full)] {
		full = append(full, emptyCommand(c))
	}
	return full
}

// fullCompressedCommand is built from its encoding, because only a Compressor sets the blocks.
func fullCompressedCommand(id TaskID) Command {
	b := wire.AppendHead(nil, new(Compressed).CommandKind())
	b = wire.AppendBytes(wire.AppendBytes(b, nil), nil) // the input and the context
	b = wire.AppendUint(wire.AppendBytes(b, []byte{1, 0, '1'}), 1<<31)
	return must(DecodeCommand((&Complete{ID: id, Agent: "w1"}).Append(b)))
}

// emptyCommand returns the smallest command of the type of c.
func emptyCommand(c Command) Command {
	switch commandName(c) { // without these fields they encode as other kinds
	case "DeclareGated":
		return &Declare{Terms: Terms{Gate: []byte{'0'}}}
	case "Compressed": // or cannot be encoded
		return &Compressed{Command: new(Submit)}
	case "MessageSendInFleet":
		return &MessageSend{Fleet: "f"}
	case "MessageReadInFleet":
		return &MessageRead{Fleet: "f"}
	}
	return reflect.New(reflect.TypeOf(c).Elem()).Interface().(Command)
}

func fullTxnCommands(id, parent TaskID, spec Spec) []Command {
	terms := Terms{Self: true, Approvers: 2, Allowed: []string{"ann", "ben"}, Rule: "r1", Pack: "p@3", SkipDependents: true,
		Verify:    Hook{Action: "check", Target: "t", Input: []byte(`{"v":1}`), MaxRetries: 3, LeaseMillis: 1000},
		Rollback:  Hook{Action: "undo", Target: "t", Input: []byte(`{"u":1}`), MaxRetries: 300, LeaseMillis: 2000},
		OnUnknown: true, OnFailure: true, OnFailureAll: true, Snapshot: []byte(`{"was":1}`), Regulations: []string{"gdpr:17"}, Classification: "personal"}
	limited := terms
	limited.Gate, limited.Verifier, limited.AttemptMillis = []byte(`{}`), "operator", 300
	return []Command{
		&Declare{ID: id, RequestHash: DeclareHash(&spec, &terms), Spec: spec, Terms: terms, Agent: "w1", Node: "n1", Instance: "i1"},
		&Lease{ID: id, Agent: "w1", Node: "n1", Instance: "i1"},
		&Release{ID: id, Agent: "w1", Epoch: 1<<53 + 1},
		&Decide{ID: id, By: "ann", Digest: [32]byte{1, 31: 2}, Reject: true, Reason: "not now"},
		&Hold{ID: id, Approvers: 3, Rule: "r2", Pack: "p@4"},
		&Resolve{ID: id, By: "ann", As: ResolveNotDone, Evidence: "looked", Result: []byte(`{}`)},
		&Doubt{ID: id, Agent: "w1", Epoch: 7, Reason: "killed", Node: "n1"},
		&Attach{ID: id, Agent: "w1", Epoch: 7, Snapshot: true, Version: 300, State: []byte(`[1]`), Node: "n1"},
		&Rollback{ID: id, By: "ann", Reason: "wrong", Saga: parent},
		&Saga{ID: id, Fleet: "f", Session: "s1", Steps: []TaskID{parent, id}, By: "ann", Reason: "wrong", Cause: parent},
		&SagaAsk{Fleet: "f", Session: "s1", Cause: parent},
		&StepEnded{Saga: id, Step: parent, State: StateRolledBack, Stuck: true},
		&Watch{ID: id, Dependent: parent},
		&Dependency{ID: id, On: parent, State: StateCompleted},
		&EndAttempt{Fail: Fail{ID: id, Agent: "w1", Epoch: 7, Result: []byte(`1`), Error: "later", Retryable: true, AssignedMillis: 5, StartedMillis: 6, StolenFrom: "w2", Node: "n1"},
			Observed: ObservedRelease, NotDone: true, DelayMillis: 300},
		&Pin{ID: id, Agent: "w1", Epoch: 1<<53 + 1, HoldMillis: 900_000, AssignedMillis: 5, StartedMillis: 6},
		&Unpin{ID: id, Agent: "w1", Epoch: 1<<53 + 1},
		&ResolveAttempt{Resolve: Resolve{ID: id, By: "operator", As: ResolveNotDone, Evidence: "looked", Result: []byte(`{}`)}, Epoch: 7},
		&Declare{ID: id, RequestHash: DeclareHash(&spec, &limited), Spec: spec, Terms: limited, Agent: "w1", Node: "n1", Instance: "i1"},
		&Ack{Seqs: []uint64{1, 300, 1 << 40}},
		&Steal{ID: id, From: "w1", FromEpoch: 1 << 53, Agent: "w2", Node: "n2", Epoch: 1<<53 + 1, FromLoad: 930, ToLoad: 120},
		&HandoffOffer{ID: id, Agent: "w1", Epoch: 1<<53 + 1, Node: "n1", AssignedMillis: 5, StartedMillis: 6, Key: "k1", To: "w2", Person: true, Capability: "vet:go",
			AnswerByMillis: 7, Pack: []byte(`{"next":"step 3"}`)},
		&HandoffAccept{ID: id, Number: 300, Agent: "w2", Node: "n2", HeldMillis: 86_400_000},
		&HandoffAnswer{ID: id, Number: 300, As: HandoffRefused, By: "w2", Node: "n2", Reason: "no browser", Next: "w3", AnswerByMillis: 1 << 40},
	}
}

// fullReservationCommands returns each reservation command with every field set.
func fullReservationCommands(id, task TaskID) []Command {
	return []Command{
		&Reserve{Now: true, Reservation: Reservation{ID: id, Fleet: "fleet", Repository: "github.com/acme/shop", Things: []Thing{{Name: "src/App.tsx", Key: "src/app.tsx"}, {Name: "docs/**", Key: "docs/**"}},
			Tree: "n1:/shop", Shared: true, Strict: true, Agent: "w1", Task: task, Session: "s1", Reason: "the cart", Millis: 600_000, Trust: 818}},
		&Prolong{ID: id, Millis: 600_000},
		&Unreserve{IDs: []TaskID{id, task}, By: "ann", Reason: "it is gone"},
		&ReservationsDue{},
		&PassReservations{Task: task, From: "w1", To: "w2", Millis: 600_000},
		&Consent{ID: id, By: "ann", Digest: [32]byte{1, 31: 2}, Reason: "fine"},
		&FleetAutonomy{Fleet: "fleet", Remove: true, Score: 600, By: "ann"},
		&FleetReservations{Fleet: "fleet", Remove: true, Strict: true, By: "ann"},
	}
}

// fullCollaborationCommands returns each agent communication command with every field set.
func fullCollaborationCommands() []Command {
	return []Command{
		&PitfallReport{ID: 1 << 63, Fleet: "fleet", Tool: "git", Error: "rejected: fetch first", Fix: "git pull --rebase", Capability: "push:repo", Agent: "w1", Session: "s1"},
		&PitfallRemove{ID: 1 << 63, Fleet: "fleet", By: "ann", Reason: "wrong"},
		&MessageSend{ID: "m1", To: "w2", From: "w1", Task: NewTaskID(3, 1_790_000_000_000, 7), Envelope: []byte(`{"version":"1.0"}`), Millis: 3_600_000},
		&MessageRead{To: "w2", IDs: []string{"m1", "m2"}},
		&MessageSend{ID: "m1", To: "w2", From: "w1", Envelope: []byte(`{}`), Millis: 1000, Fleet: "fleet"},
		&MessageRead{To: "w2", IDs: []string{"m1"}, Fleet: "fleet"},
		&MessagesDue{},
		&EraseCopies{Tasks: []TaskID{NewTaskID(1, 2, 3)}},
		&LeaderStand{Fleet: "fleet", Agent: "w1", Trust: 818, Millis: 120_000},
		&LeaderResign{Fleet: "fleet", Agent: "w1"},
		&LeaderResignAsOf{Fleet: "fleet", Agent: "w1", AsOf: 300},
		&LeaderRenew{Fleet: "fleet", Term: 7},
		&AgentDeregisterAsOf{ID: "w1", AsOf: 300},
		&UnreserveAsOf{ID: NewTaskID(3, 1_790_000_000_000, 9), AsOf: 300, Epoch: 7, By: "w1", Reason: "done"},
		&Prune{BeforeMillis: 1_790_000_000_000, Effects: []EvictedEffect{{ID: NewTaskID(3, 1000, 9), Fingerprint: [32]byte{1, 31: 2}}}},
		&Trim{BeforeMillis: 1_790_000_000_000, Effects: []EvictedEffect{{ID: NewTaskID(3, 1000, 9), Fingerprint: [32]byte{1, 31: 2}}}},
		&EvictEffects{BeforeMillis: 1_790_000_000_000, Effects: []EvictedEffect{{ID: NewTaskID(3, 1000, 9), Fingerprint: [32]byte{1, 31: 2}}}},
		&ExpireTombstones{BeforeMillis: 1_790_000_000_000, IDs: []TaskID{NewTaskID(3, 1000, 9)}},
		&CutoffPut{Key: [16]byte{1, 15: 2}, Cutoff: "0:300"},
		&ClockStep{ToMillis: 1_790_000_000_000},
		&LeadersDue{},
		&ClockStepSince{ToMillis: 1_790_000_000_000, SinceMillis: 1000},
		&Spending{Node: 1, Number: 2, Calls: []Call{{Credential: "k", Estimated: true}}, Charges: []Charge{{Pending: "/v1/batches/b", Accounts: []AccountID{{Budget: "b", Meter: MeterNano, Of: "a"}}}}},
		&CostCorrect{Day: 1, Credential: "k", Model: "m", Fleet: "f", Basis: CorrectToTotal, Price: TokenPrice{In: 2, Out: 3}, Fallback: TokenPrice{In: 4, Out: 5}, Nano: 6, By: "ann", Reason: "invoice", From: "a", To: "b"},
		&ChargeAdjust{ID: 7, Model: "m", In: 1, Out: 2, Nano: 3, Estimated: true, Unpriced: true, Settles: true, By: "ann", Reason: "invoice"},
		&Wake{ID: NewTaskID(3, 1000, 9), Epoch: 4},
	}
}

func fullStepCommands(id, parent TaskID, spec Spec) []Command {
	by, ref, task := Claim{ID: id, Agent: "w1", Epoch: 1 << 21, Node: "n1"}, StepRef{Parent: parent, Name: "part/1", First: 300}, submitOf(id, spec).Append(nil)
	return []Command{
		&SaveSteps{Claim: by, Steps: []NewStep{{Name: "plan", Kind: StepValue, Value: []byte(`1`), Millis: 300, Streamed: true},
			{Name: "pay", Kind: StepChild, Error: "e", Code: "c", Relative: true, Detached: true, Effect: true, Task: task, Child: parent, Request: [32]byte{1}, Fingerprint: "f"}}},
		&Suspend{Claim: by, Names: []string{"a", "b"}, Need: 2},
		&Signal{ID: id, Name: "go", Key: "k", By: "bob", Value: []byte(`1`)},
		&AnswerStep{ID: id, Name: "angle", First: 300, By: "bob", Value: []byte(`1`)},
		&FilePart{Claim: by, Name: "all.csv", Upload: 1 << 40, Index: 300, Data: []byte("a,b"), Value: []byte(`{}`)},
		&RetryFrom{Retry: Retry{ID: id, By: "bob"}, Step: "plan"},
		&Spawn{StepRef: ref, Task: task, Child: id, Path: parent, Restored: true},
		&ChildReport{StepRef: ref, Child: id, State: StepFailed, Value: []byte(`1`), Error: "e", Code: "c", Agent: "w1"},
		&ChildRelease{StepRef: ref, Child: id},
		&Reconcile{Shard: 2, FromMillis: 1000, ToMillis: 2000},
		&SaveSteps{Claim: by, Steps: []NewStep{{Name: "a/b", Kind: StepValue, Value: []byte(`1`), Fingerprint: "f", Scope: "s", Replaces: true, RetryMillis: 7}},
			Notes: StepNotes{Version: "v1", Unreached: []string{"a"}, Mismatched: []string{"b"}, Withdrawn: []string{"c"}, Code: "", Uncaught: nil}},
		&Continue{Claim: by, Input: []byte(`1`), Notes: StepNotes{Version: "v1"}},
		&Fork{Source: parent, Continuations: 1, Step: "plan", Task: task},
		&ClaimChild{ID: parent, Child: id, Was: []byte(`1`), Claim: []byte(`2`)},
		&DiscardEffect{ID: id},
		&Readdress{ID: id, Name: "ok", To: "bob", By: "ann"},
		&Attributed{By: Principal{Name: "ann", Token: "t", Fleet: "web", Level: LevelFleet, Creators: []string{"root"}}, KeepOwner: true, Command: &Retry{ID: id, By: "ann"}},
		&SaveSteps{Claim: by, Steps: []NewStep{{Name: "a", Kind: StepValue, Error: "e", Retryable: true}, {Name: "a!undo", Kind: StepUndo, Value: task}},
			Notes: StepNotes{Code: "c0de", Uncaught: []string{"a"}}},
		&UndoChild{Parent: parent, Child: id, Whole: true, Done: true, Round: 300},
		&Dismiss{ID: id, By: "ann", Reason: "known"},
		&IfFinished{ByMillis: 7, Command: &Retry{ID: id, By: "ann"}},
		&RetryForChild{Retry: Retry{ID: id, By: "ann"}},
		&KeySend{KeyRef: KeyRef{Fleet: "web", Capability: "chat:user", Key: "u7"}, Name: "message", Value: []byte(`1`), IdempotencyKey: "k", By: "ann", StateTTLMillis: 300, Task: task, OwnRun: true},
		&KeyDelete{KeyRef: KeyRef{Fleet: "web", Capability: "chat:user", Key: "u7"}, By: "ann", Erase: true, AsOf: 300},
		&KeysDue{Keys: []KeyHash{{1}}},
		&LoseLock{ID: id, Since: 3},
	}
}

func fullLimitCommands(id TaskID) []Command {
	testLimit := LimitName{Fleet: "default", Name: "export"}
	use := LimitUse{ID: id, Round: 300, Phase: LimitHold, LimitName: testLimit, Key: "über", Priority: PriorityHigh}
	return []Command{
		&LimitPut{LimitName: testLimit, Rule: LimitRule{Running: 1, RunningEach: 2, Starts: 3, StartsEach: 400, WindowMillis: 60_000, Unfinished: false}, AsOf: 1 << 40}, &use,
		&LimitGrant{ID: id, Round: 300, Home: 2, Revoke: true}, &LimitsDue{}, &LimitRecount{Home: 2}, &LimitHolders{Shard: 3, Holds: []LimitUse{use, use}},
	}
}

// fullCredentialCommands returns each credential command with every field set.
func fullCredentialCommands() []Command {
	return []Command{
		&CredentialPut{Credential: Credential{Name: "github", Origin: "https://api.example", Header: "Authorization: Bearer @-", Allow: []string{"GET /repos/**"}, Fleet: "fleet", Agents: []string{"w-*"},
			Registered: true, Prices: []string{"m-*=3/15"}, Key: "sha256:01", Sealed: []byte{1, 2, 3}, By: "ann", Millis: 1_790_000_000_000}},
		&CredentialUpdate{Credential: Credential{Name: "github", Allow: []string{"GET /a"}, Sealed: []byte{1}, Millis: 5}, Expect: [32]byte{1, 31: 2}},
		&CredentialRemove{Name: "github", By: "ann"},
		&SecretReseal{Name: "github", Was: [32]byte{1, 31: 2}, Key: "sha256:02", Sealed: []byte{4, 5}},
		&CallsMade{Node: 1 << 40, Number: 7, Calls: []Call{{Millis: 1_790_000_000_000, Credential: "github", Actor: "ann", Agent: "w1", Fleet: "fleet",
			Task: NewTaskID(3, 1_790_000_000_000, 7), Method: "GET", Path: "/repos/a", Status: 200, In: 10, Out: 5, Nano: 105_000}}},
		&BudgetPut{Budget: Budget{Name: "models", Credential: "m", Fleet: "fleet", Agent: "w-*", Each: true, Limits: [NumMeters]uint64{0, 600, 5_000_000, 20_000_000_000, 8}, By: "ann", Millis: 5}},
		&BudgetRemove{Name: "models", By: "ann"},
		&BudgetPutExtended{Budget: Budget{Name: "models", Fleet: "fleet", Limits: [NumMeters]uint64{MeterNano: 5}, By: "ann",
			Extension: BudgetExtension{Task: NewTaskID(3, 1_790_000_000_000, 7), Limits: [4]uint64{1, 2, 3, 1 << 40}}}},
		&Spending{Node: 1 << 40, Number: 8, Restart: RestartComplete, Updates: []ShareUpdate{{AccountID: AccountID{Budget: "models", Meter: MeterNano, Of: "w1"}, Window: 20717, Spent: 1, Keep: 2, Need: 3, Spare: 4}},
			Calls: []Call{{Millis: 1_790_000_000_000, Credential: "models", Actor: "ann", Agent: "w1", Fleet: "fleet", Task: NewTaskID(3, 1_790_000_000_000, 7),
				Method: "POST", Path: "/v1/messages", Status: 200, In: 10, Out: 5, Nano: 105_000,
				Model: "m-1", Root: NewTaskID(2, 1_790_000_000_000, 6), Ancestors: "0123456789abcdef", Estimated: true, Unpriced: true}}},
		&AccountsDelete{IdleSince: 1_790_000_000_000, Accounts: []AccountID{{Budget: "models", Meter: MeterNano, Of: "w1"}}},
		&FleetManaged{Fleet: "fleet", ByFleet: true, Change: (&BudgetRemove{Name: "models"}).Append(nil)},
		&BudgetDraw{Node: 1 << 40, Number: 7, Budget: "models", Of: "w-1", Meter: MeterTokens, Window: 20_000, More: 1000, Back: 5},
	}
}

func fullReplicationCommands(node Node) []Command {
	return []Command{
		&ReplicationSet{Factor: 5, By: "bob"},
		&NodeReplace{Old: 1 << 40, Node: node},
		&NodeZone{RaftID: 1 << 40, Zone: "eu-1a"},
		&NodeReadmit{NodeID: "n4", PeerAddr: "127.0.0.1:7711", By: "bob"},
		&FirstTokenPut{Hash: [32]byte{1, 31: 2}, Name: "admin", Role: "admin", By: "n1"},
	}
}

func fullGrowthCommands() []Command {
	return []Command{&Grow{TaskShards: 8, Step: GrowthAnnounce}, &GrowthLimit{TaskShards: 16, By: "bob"}, &Fence{Generations: Generations{3, 12}, LostUntilMillis: 77, LostKeys: [][16]byte{{1}, {2}}},
		&WithdrawVerdict{ID: NewTaskID(1, 2, 3), By: "ann", Reason: "wrong scorer"}, &CertificateRestore{Agent: "w1", Lost: "collapsed", By: "ann"}}
}

func fullOutageCommands(id TaskID) []Command {
	by := Claim{ID: id, Agent: "w1", Epoch: 1 << 21, Node: "n1"}
	return []Command{
		&EndAttempt{Fail: Fail{ID: id, Agent: "w1", Epoch: 7, Error: "503", Retryable: true}, Observed: ObservedFailure, Outage: true, OutageLimit: 300},
		&SaveSteps{Claim: by, Steps: []NewStep{{Name: "a", Kind: StepValue, Error: "503", Retryable: true, Outage: true}}, Notes: StepNotes{Code: "c0de"}},
		&control.AgentContact{ID: "w1", Millis: 1_790_000_000_000},
		&task.MarkSessionGap{IDs: []TaskID{NewTaskID(3, 1000, 9)}},
		&task.RetryOnce{ID: id, Request: task.RetryRequest{Key: 300, Next: NewTaskID(3, 1000, 9), ForChild: true, OnlyNext: true}, Command: &Retry{ID: id, By: "ann"}},
		&task.WithOutputPatch{Patch: "AAAA", Command: &task.Complete{ID: NewTaskID(3, 1000, 9), Agent: "ann", Epoch: 7, Result: []byte("1")}},
		&task.EndVerificationPeriod{LostUntilMillis: 1_790_000_000_000, By: "ann"},
		&task.FencePurge{Fleet: "web", NewestMillis: 1_790_000_000_000},
		&task.CallbackSignal{ID: id, Step: "encode/!callback", First: 300, Name: "encode@0123456789abcdef", Key: "k", Value: []byte(`1`)},
		&task.EndBackoff{ID: id, Epoch: 7, By: "ann"},
		&task.RecordRequests{Claim: by, Requests: []string{"a=1", "b=2"}},
		&task.SetRevision{Claim: by, Revision: 3},
		&task.RetryUnfinished{Retry: Retry{ID: id, By: "ann"}, Step: "plan"},
		&task.RecallForCustomer{Recall: Recall{Fleet: "web", Key: "k1", Agent: "w1", Node: "n1", Instance: "i1"}, Customer: "cus_81"},
		&task.SagaForCustomer{Saga: Saga{ID: id, Fleet: "web", Session: "s1", Steps: []TaskID{id}, By: "ledger", Cause: id}, Customer: "cus_81"},
		&task.LendReservation{ID: id, AsOf: 9, Tasks: []TaskID{id}},
		&task.RetryRun{OnNewState: task.IgnoreNewState, Command: &Retry{ID: id, By: "ann"}},
		&FleetRetention{Fleet: "web", TaskMillis: 60_000, DeadLetterMillis: 120_000, By: "ann"},
		&FleetRetention{Fleet: "web", TaskMillis: 60_000, DeadLetterMillis: 120_000, ExtensionMillis: 180_000, By: "ann"},
		&BudgetPutExtended{Budget: Budget{Name: "plans", Fleet: "web", Limits: [NumMeters]uint64{MeterNano: 5}, By: "ann", Extension: BudgetExtension{EachCustomer: true}}},
		&control.BudgetOverride{Budget: "plans", Customer: "cus_81", Limits: []control.MeterLimit{{Meter: MeterCalls}, {Meter: MeterMonthNano, Amount: 200}}, By: "ann"},
		&Spending{Node: 1, Number: 2, Calls: []Call{{Credential: "k", Fleet: "web", Customer: "cus_81", Nano: 7}, {Credential: "k"}}},
		&task.KeyCancel{Key: KeyHash{1}, Message: KeyMessageID{2}, By: "ann", Reason: "spam"},
		&task.KeyDeleteForReason{Delete: KeyDelete{KeyRef: KeyRef{Fleet: "web", Capability: "chat:user", Key: "u7"}, By: "ann", Erase: true, AsOf: 300}, Reason: "request 7"},
		&task.TakeClasses{ID: id, Classes: []string{"personal"}, Salt: [16]byte{1}, Report: &ChildReport{StepRef: StepRef{Parent: id, Name: "a", First: 1}, State: StepDone}},
		&task.MarkBlock{ID: id, Block: "c0de.1", Left: true},
		&task.PurgeTaskRows{Fleet: "pay", Kind: "key", Rows: []task.FleetRow{{Name: id, Revision: 9}}, By: "ann"},
		&control.PurgeControlRows{Fleet: "pay", Revision: 7, By: "ann", LastRecords: []uint64{5, 9}},
		&task.UndoClaim{Stage: 5, Workflow: id, Round: 1, Item: 2, Caller: id, CallerSeq: 3, Child: id, Whole: true, ChildRound: 4, Rival: id, Asked: id, AskedSeq: 5, At: id, Via: id, Hops: 6, Work: true,
			Below: string(slices.Concat(id[:], id[:], []byte{0, 0, 1, 44, 1}))},
		&task.NoteToolRequest{ID: id, Request: NewTaskID(1, 2, 3), Decided: true},
		&task.SupersedeCopy{ID: id, Fleet: "shop", Key: "~link/0a1b2c3d/k"},
		&task.AdoptCopy{ID: id, Fleet: "shop", Key: "~link/0a1b2c3d/k", Original: "t1", History: "h"},
		&task.RenewDeadline{ID: id, By: "link.shop", FromMillis: 1, ToMillis: 2},
		&task.CompleteFailed{ID: id, Agent: "link.shop", Result: []byte("1"), Classes: []string{"pii"}, Salt: [16]byte{1}},
	}
}

// fullOutletCommands returns each webhook command with every field set.
func fullOutletCommands() []Command {
	sent := Sent{Shard: 3, Seq: 41, Offset: 1 << 33, Hash: [32]byte{1, 31: 2}, Mark: "completed 7", Tries: 2, Millis: 1_790_000_000_000, Lost: 5, Why: "503"}
	return []Command{
		&OutletPut{Outlet: Outlet{Name: "webhook/ci", Fleet: "fleet", About: []byte(`{"url":"https://ci.example"}`), Key: "sha256:01", Sealed: []byte{1, 2}, By: "ann",
			Millis: 1_790_000_000_000, Sent: []Sent{sent}}},
		&OutletRemove{Name: "webhook/ci", By: "ann"},
		&OutletSent{Name: "webhook/ci", Sent: sent},
		&OutletProgress{Name: "webhook/ci", Sent: sent, Done: []uint64{38}, Lost: []uint64{7}, Put: []Undelivered{{Outlet: "webhook/ci", EventRef: EventRef{Shard: 3, Seq: 40}, Offset: 1 << 32,
			Previous: [32]byte{3}, Index: 77, Verb: "fail", Task: "t1", Fleet: "fleet", Dead: true, Round: 1, Tries: 5, Millis: 1_790_000_000_000, NextMillis: 1_790_000_001_000, Why: "400"}}},
		&OutletRedeliver{Name: "webhook/ci", Fleet: "fleet", Events: []EventRef{{Shard: 3, Seq: 40}}, Discard: true, By: "ann"},
	}
}

func fullResourceAndTallyCommands() []Command {
	id := ResourceID{Kind: "schedule", Fleet: "fleet", Name: "nightly"}
	tallies := []Tally{{Agent: "w1", Counts: Counts{Completed: 1, Failed: 2, Lost: 3, Passed: 4, Refused: 5, Wrong: 1}, UpMillis: 6, WatchedMillis: 7, Days: []DayScore{{Day: 20_000, Score: 600}},
		Evidence: []Evidence{{Capability: "vet:go", Version: "v1", Good: 8, Bad: 9, FirstMillis: 10, FadedMillis: 11, Recent: []RecentResult{{Millis: 10, Bad: true, Kind: ResultBad}, {Millis: 12, Bad: false, Kind: ResultGood}}, Wrong: 0, Declined: 0, LiveMillis: 0}}, LeftMillis: 13, Owner: "fleet", Last: Membership{}}}
	return []Command{
		&ResourcePut{ResourceID: id, Expect: 7, Request: 8, JSON: []byte(`{}`), KeepSecret: true, Key: "sha256:01", Sealed: []byte{1}, By: "ann"},
		&ResourceDelete{ResourceID: id, Expect: AnyRevision, By: "ann"},
		&ReportIssued{Digest: [32]byte{1}, Fleet: "eu", By: "ann", Node: "n1"},
		&BackupReport{Name: "succeeded/n1", Request: 7, JSON: []byte(`{}`), By: "ann", Failed: true, Detail: "a.qbk"},
		&TalliesImport{Tallies: tallies, SinceMillis: 1_790_000_000_000, Upto: []uint64{0, 9}},
		&TalliesAdd{Shard: 1, From: 9, To: 12, Tallies: tallies, Results: []ResultLog{{Agent: "w1", Capability: "vet:go", Version: "v1", Results: []Results{{Kind: ResultGood, Millis: 10, N: 2}, {Kind: ResultWrong, Millis: 9, N: 1}}}}},
		&JudgeResult{ID: NewTaskID(1, 2, 3), ResultVerdict: ResultVerdict{Correct: true, EvalSet: "sha256:01"}, By: "ann", Reason: "checked"},
		&FleetAutonomyEvidence{Fleet: "fleet", Score: 800, MinEvidence: 20, By: "ann"},
		&ScoresPut{Tallies: tallies},
		&AgentOwner{Agent: "w1", Fleet: "fleet", By: "ann"},
		&ScheduleAdvance{ScheduleCursor: ScheduleCursor{Fleet: "fleet", Name: "nightly", Version: 3, Failing: true, State: []byte(`{}`)}, Term: 2, Skips: []string{"missed"}, Task: []byte{1, 1}},
	}
}

// fullGateCommands returns each gate and document command with every field set.
func fullGateCommands(id TaskID, spec Spec) []Command {
	terms := Terms{Gate: []byte(`{"expression":"result.ok"}`)}
	return []Command{
		&Declare{ID: id, RequestHash: DeclareHash(&spec, &terms), Spec: spec, Terms: terms},
		&Judged{Complete: Complete{ID: id, Agent: "w1", Epoch: 1<<53 + 1, Result: []byte(`{"ok":true}`), AssignedMillis: 2, StartedMillis: 3, StolenFrom: "n2", Node: "n1"},
			Passed: true, Reason: "no", By: "schema", Checks: []Hook{{Action: "review", Target: "go", Input: []byte(`{"v":1}`), MaxRetries: 3, LeaseMillis: 1000}}},
		&DocumentPut{Name: "gate/review", Text: []byte(`{"action":"vet"}`), By: "ann"},
		&DocumentRemove{Name: "gate/review", By: "ann"},
		&Tighten{ID: id, Approvers: 2, Rule: "r", Pack: "p@1", Epoch: 7, Gate: []byte(`{"gates":["review"]}`)},
		&JudgedVerification{Complete: Complete{ID: id, Agent: "w1", Epoch: 7, Result: []byte(`true`), AssignedMillis: 2, StartedMillis: 3, StolenFrom: "n2", Node: "n1"},
			Passed: true, Reason: "why", By: "review", Checks: []Hook{{Action: "review", Target: "go", Input: []byte(`1`), MaxRetries: 2, LeaseMillis: 5}}},
		&FleetBindOwn{Fleet: "web", Packs: []string{"p@1"}, By: "ann"},
		&DocumentSwap{Name: "gate/review", Was: [32]byte{1}, Text: []byte(`{}`), By: "ann"},
	}
}

// fullCertificateCommands returns each certificate command with every field set.
func fullCertificateCommands() []Command {
	return []Command{
		&Certify{Agent: "w1", Incarnation: 7, Tier: TierCertified, Model: "m-1", Key: [32]byte{1, 31: 2}, Evidence: [32]byte{3, 31: 4}, Passed: "takes work", LifeMillis: 1000, By: "ann"},
		&CertificateEnd{Agent: "w1", Manifest: [32]byte{5, 31: 6}, Reason: "its model changed", By: "ann"},
		&FleetDemands{Fleet: "fleet", Remove: true, List: []Demand{{Capability: "deploy:*", Tier: TierReady}}, Only: "w1", LifeMillis: 1000, By: "ann"},
		&CertifyVersion{Certify: Certify{Agent: "w1", Incarnation: 7, Tier: TierCertified, Model: "m-1", Key: [32]byte{1}, Evidence: [32]byte{3}, Passed: "owner_cases", LifeMillis: 1000, By: "ann"},
			Eval: EvalResult{Capability: "deploy:*", Set: "sha256:ab", Correct: 9, Cases: 10, MinScore: 900}},
		&FleetEvalDemands{FleetDemands: FleetDemands{Fleet: "fleet", Remove: true, List: []Demand{{Capability: "deploy:*", Tier: TierReady}}, Only: "w1", LifeMillis: 1000, By: "ann"}, Evals: []EvalDemand{{Set: "sha256:ab", MinScore: 900}}},
	}
}
