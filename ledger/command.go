package ledger

import "fmt"

// Command is one operation in the replicated log. Its encoding is version u8, kind u8, then the
// fields in declaration order. DecodeCommand reads every released encoding and rejects unknown
// versions and kinds.
type Command interface {
	// Append appends the command's encoding to dst.
	Append(dst []byte) []byte
	read(r *reader)
	kind() kind
}

const commandVersion = 1

// MaxCommandBytes limits an encoded command. It fits seven JSON fields at the default payload limit
// of 1 MiB, with headroom for a higher limit.
const MaxCommandBytes = 16 << 20

// kind identifies a command type. The values are part of the encoding and must not change.
type kind uint8

const (
	kindSubmit kind = iota + 1
	kindComplete
	kindFail
	kindExpire
	kindDue
	kindTimeout
	kindCancel
	kindRetry
	kindRefused
)

// Audit and retention commands. kindAuditFormat also applies to the control shard.
const (
	kindAuditFormat kind = iota + 40
	kindErase
	kindEvict
	kindEvictSettled
	kindRecall
)

const (
	kindClusterInit kind = iota + 64
	kindNodeUp
	kindNodeRemove
	kindAgentRegister
	kindAgentState
	kindAgentDeregister
)

const (
	kindNodeKey kind = iota + 90
	kindFleetRetention
	kindFleetRecords
)

const (
	kindPackPut kind = iota + 100
	kindPackRemove
	kindFleetBind
	kindRuled
)

const (
	kindTokenPut kind = iota + 112
	kindTokenRemove
	kindRekeyBegin
	kindRekeyStep
	kindIdentityPut
	kindIdentityRotate
	kindIdentityState
)

const (
	kindAgentPermit kind = iota + 150
	kindAgentOpinion
)

const (
	kindReserve kind = iota + 120
	kindProlong
	kindUnreserve
	kindReservationsDue
	kindFleetReservations
)

// Pitfall, message and fleet leader commands.
const (
	kindPitfallReport kind = iota + 160
	kindPitfallRemove
	kindMessageSend
	kindMessageRead
	kindMessagesDue
	kindLeaderStand
	kindLeaderResign
	kindLeadersDue
)

// Credential and budget commands.
const (
	kindCredentialPut kind = iota + 180
	kindCredentialRemove
	kindSecretReseal
	kindCallsMade
	kindBudgetPut
	kindBudgetRemove
	kindBudgetDraw
	kindCredentialUpdate
)

// Outlet (outbound destination) commands.
const (
	kindOutletPut kind = iota + 190
	kindOutletRemove
	kindOutletSent
	_
)

// DecodeCommand decodes b, which must hold exactly one command. The result does not alias b.
func DecodeCommand(b []byte) (Command, error) {
	if len(b) > MaxCommandBytes {
		return nil, fmt.Errorf("ledger: command of %d bytes exceeds the limit of %d: %w", len(b), MaxCommandBytes, ErrMalformed)
	}
	r := newReader(b)
	c := newCommand(readHead(&r))
	if r.err == nil && c == nil {
		return nil, fmt.Errorf("ledger: command kind %d is not known: %w", b[1], ErrMalformed)
	}
	if c != nil {
		c.read(&r)
	}
	if err := r.end(); err != nil {
		return nil, fmt.Errorf("ledger: command: %w", err)
	}
	return c, nil
}

// readHead checks the command version and returns the kind.
func readHead(r *reader) kind {
	if v := r.u8(); r.err == nil && v != commandVersion {
		r.fail(fmt.Sprintf("command version %d is not known", v))
	}
	return kind(r.u8())
}

func appendHead(dst []byte, k kind) []byte { return append(dst, commandVersion, uint8(k)) }

// Size limits for text in commands, far above the API's own limits. They bound the size of a record
// regardless of what a node proposes.
const (
	maxNameBytes        = 1 << 10  // fleet, action, target, session, agent, node, caller
	maxKeyBytes         = 4 << 10  // idempotency key
	maxDescriptionBytes = 64 << 10 // description
	maxErrorBytes       = 64 << 10 // error, reason
	maxDetailBytes      = 512      // error text copied into a record
)

// commandInfo describes a command kind.
type commandInfo struct {
	empty   func() Command
	since   uint8                           // the format that introduced it
	txn     bool                            // Tasks dispatches it to decideTxn
	control func(*Control, Command) Outcome // nil: the control shard rejects it
}

// commands lists each command kind. See docs/contributing.md for how to add one.
var commands = [256]commandInfo{
	// Tasks
	kindSubmit:   onTasks[Submit](Format1),
	kindComplete: onTasks[Complete](Format1),
	kindFail:     onTasks[Fail](Format1),
	kindExpire:   onTasks[Expire](Format1),
	kindDue:      onTasks[Due](Format1),
	kindTimeout:  onTasks[Timeout](Format1),
	kindCancel:   onTasks[Cancel](Format1),
	kindRetry:    onTasks[Retry](Format1),
	kindRefused:  onTasks[Refused](Format1),

	kindCompressed: onTasks[Compressed](Format3),

	// Transactions
	kindDeclare:    onTxn[Declare](Format1),
	kindLease:      onTxn[Lease](Format1),
	kindRelease:    onTxn[Release](Format1),
	kindDecide:     onTxn[Decide](Format1),
	kindHold:       onTxn[Hold](Format1),
	kindResolve:    onTxn[Resolve](Format1),
	kindDoubt:      onTxn[Doubt](Format1),
	kindAttach:     onTxn[Attach](Format1),
	kindRollback:   onTxn[Rollback](Format1),
	kindSaga:       onTxn[Saga](Format1),
	kindSagaAsk:    onTxn[SagaAsk](Format1),
	kindStepEnded:  onTxn[StepEnded](Format1),
	kindWatch:      onTxn[Watch](Format1),
	kindDependency: onTxn[Dependency](Format1),
	kindAck:        onTxn[Ack](Format1),
	kindRecall:     onTxn[Recall](Format1),
	kindSteal:      onTxn[Steal](Format1),
	kindInterrupt:  onTxn[Interrupt](Format2),
	kindRestate:    onTxn[Restate](Format2),
	kindRuled:      onTxn[Ruled](Format1),

	// Attempts
	kindResolveAttempt: onTxn[ResolveAttempt](Format3),
	kindEndAttempt:     onTxn[EndAttempt](Format3),
	kindWake:           onTxn[Wake](Format4),
	kindPin:            onTxn[Pin](Format3),
	kindUnpin:          onTxn[Unpin](Format3),
	kindDeclareFormat3: onTxn[Declare](Format3),

	// Steps
	kindSaveSteps:    onTxn[SaveSteps](Format3),
	kindSuspend:      onTxn[Suspend](Format3),
	kindSignal:       onTxn[Signal](Format3),
	kindAnswerStep:   onTxn[AnswerStep](Format3),
	kindFilePart:     onTxn[FilePart](Format3),
	kindRetryFrom:    onTxn[RetryFrom](Format3),
	kindSpawn:        onTxn[Spawn](Format3),
	kindChildReport:  onTxn[ChildReport](Format3),
	kindChildRelease: onTxn[ChildRelease](Format3),

	kindSaveStepsFormat4: onTxn[SaveSteps](Format4),
	kindContinue:         onTxn[Continue](Format4),
	kindFork:             onTxn[Fork](Format4),
	kindClaimChild:       onTxn[ClaimChild](Format4),
	kindDiscardEffect:    onTxn[DiscardEffect](Format4),
	kindReaddress:        onTxn[Readdress](Format4),
	kindAttributed:       onTxn[Attributed](Format4), // also of the control shard

	kindSaveStepsFormat5: onTxn[SaveSteps](Format5),
	kindUndoChild:        onTxn[UndoChild](Format5),
	kindIfFinished:       onTxn[IfFinished](Format5),
	kindLoseLock:         onTxn[LoseLock](Format5),
	kindDismiss:          onTxn[Dismiss](Format5),
	kindRetryForChild:    onTxn[RetryForChild](Format5),

	// Outages
	kindEndAttemptInOutage: onTxn[EndAttempt](Format6),
	kindSaveStepsFormat6:   onTxn[SaveSteps](Format6),
	kindEndBackoff:         onTxn[EndBackoff](Format6),
	kindRecordRequests:     onTxn[RecordRequests](Format6),

	// Locks in workflows
	kindLendReservation: onTxn[LendReservation](Format6),
	kindMarkBlock:       onTxn[MarkBlock](Format6),

	// Data classes
	kindTakeClasses: onTxn[TakeClasses](Format6),

	// Shared children
	kindUndoClaim: onTxn[UndoClaim](Format6),

	// Keyed workflows
	kindKeySend:   onTxn[KeySend](Format5),
	kindKeyDelete: onTxn[KeyDelete](Format5),
	kindKeysDue:   onTxn[KeysDue](Format5),

	kindRetryRun:           onTxn[RetryRun](Format6),
	kindKeyCancel:          onTxn[KeyCancel](Format6),
	kindKeyDeleteForReason: onTxn[KeyDeleteForReason](Format6),

	// Dead letters
	kindFleetRetentionFormat6: onControl(Format6, (*Control).fleetRetention),

	// The purge of a fleet
	kindPurgeTaskRows:    onTxn[PurgeTaskRows](Format6),
	kindPurgeControlRows: onControl(Format6, (*Control).purgeRows),

	// Lost history
	kindReconcile: onTxn[Reconcile](Format4),

	kindWithdrawVerdict:    onTxn[WithdrawVerdict](Format4),
	kindCertificateRestore: onControl(Format4, (*Control).certificateRestore),

	// Growth
	kindGrow:        onControl(Format4, (*Control).grow),
	kindGrowthLimit: onControl(Format4, (*Control).growthLimit),
	kindFence:       onTxn[Fence](Format4),

	// Rules and gates
	kindTighten:            onTxn[Tighten](Format3),
	kindJudgedVerification: onTxn[JudgedVerification](Format3),
	kindFleetBindOwn:       onControl(Format3, (*Control).fleetBindOwn),
	kindDocumentSwap:       onControl(Format3, (*Control).documentSwap),

	// Evidence
	kindJudgeResult:           onTxn[JudgeResult](Format3),
	kindFleetAutonomyEvidence: onControl(Format3, (*Control).fleetAutonomyEvidence),

	// Schedules
	kindScheduleAdvance: onTxn[ScheduleAdvance](Format3),

	// Tombstones
	kindEvictEffects:     onTxn[EvictEffects](Format3),
	kindExpireTombstones: onTxn[ExpireTombstones](Format3),
	kindPrune:            onTxn[Prune](Format4),
	kindTrim:             onTxn[Trim](Format4),

	// Concurrency and rate limits
	kindLimitPut:     onTxn[LimitPut](Format3),
	kindLimitUse:     onTxn[LimitUse](Format3),
	kindLimitGrant:   onTxn[LimitGrant](Format3),
	kindLimitsDue:    onTxn[LimitsDue](Format3),
	kindLimitRecount: onTxn[LimitRecount](Format3),
	kindLimitHolders: onTxn[LimitHolders](Format3),

	// Handoffs
	kindHandoffOffer:  onTxn[HandoffOffer](Format2),
	kindHandoffAccept: onTxn[HandoffAccept](Format2),
	kindHandoffAnswer: onTxn[HandoffAnswer](Format2),
	// Reservations
	kindReserve:         onTxn[Reserve](Format2),
	kindProlong:         onTxn[Prolong](Format2),
	kindUnreserve:       onTxn[Unreserve](Format2),
	kindReservationsDue: onTxn[ReservationsDue](Format2),

	kindPassReservations: onTxn[PassReservations](Format2),
	kindConsent:          onTxn[Consent](Format2),
	kindDeclareGated:     onTxn[Declare](Format2),
	kindJudged:           onTxn[Judged](Format2),
	// Messages
	kindMessageSend: onTxn[MessageSend](Format2),
	kindMessageRead: onTxn[MessageRead](Format2),
	kindMessagesDue: onTxn[MessagesDue](Format2),
	kindEraseCopies: onTxn[EraseCopies](Format3),

	kindMessageSendInFleet: onTxn[MessageSend](Format3),
	kindMessageReadInFleet: onTxn[MessageRead](Format3),

	// Commands that are safe to deliver late
	kindUnreserveAsOf:       onTxn[UnreserveAsOf](Format3),
	kindLeaderResignAsOf:    onControl(Format3, (*Control).leaderResignAsOf),
	kindAgentDeregisterAsOf: onControl(Format3, (*Control).agentDeregisterAsOf),
	kindLeaderRenew:         onControl(Format3, (*Control).leaderRenew),
	kindCutoffPut:           onControl(Format3, (*Control).cutoffPut),

	// Shard maintenance. Task shards also apply the onControl commands of this group.
	kindAuditFormat:     onControl(Format1, (*Control).auditFormat),
	kindFormat:          onControl(Format1, (*Control).raiseFormat),
	kindClockStep:       onControl(Format3, (*Control).clockStep),
	kindClockStepSince:  onTasks[ClockStepSince](Format4),
	kindErase:           onTasks[Erase](Format1),
	kindEvict:           onTasks[Evict](Format1),
	kindEvictSettled:    onTasks[EvictSettled](Format1),
	kindClusterRestored: onControl(Format1, (*Control).restored),

	// The control shard
	kindClusterInit:     onControl(Format1, (*Control).clusterInit),
	kindNodeUp:          onControl(Format1, (*Control).nodeUp),
	kindNodeRemove:      onControl(Format1, (*Control).nodeRemove),
	kindNodeKey:         onControl(Format1, (*Control).nodeKey),
	kindAgentRegister:   onControl(Format1, (*Control).agentRegister),
	kindAgentState:      onControl(Format1, (*Control).agentState),
	kindAgentDeregister: onControl(Format1, (*Control).agentDeregister),
	kindPlacementInit:   onControl(Format1, (*Control).placementInit),
	kindNodeAdmit:       onControl(Format1, (*Control).nodeAdmit),
	kindNodeJoin:        onControl(Format1, (*Control).nodeJoin),
	kindNodeState:       onControl(Format1, (*Control).nodeState),
	kindNodeRetire:      onControl(Format1, (*Control).nodeRetire),
	kindNodeUninvite:    onControl(Format1, (*Control).nodeUninvite),
	kindFleetRetention:  onControl(Format1, (*Control).fleetRetention),
	kindFleetRecords:    onControl(Format1, (*Control).fleetRecords),
	kindPackPut:         onControl(Format1, (*Control).packPut),
	kindPackRemove:      onControl(Format1, (*Control).packRemove),
	kindFleetBind:       onControl(Format1, (*Control).fleetBind),
	kindTokenPut:        onControl(Format2, (*Control).tokenPut),
	kindTokenRemove:     onControl(Format2, (*Control).tokenRemove),
	kindRekeyBegin:      onControl(Format2, (*Control).rekeyBegin),
	kindRekeyStep:       onControl(Format2, (*Control).rekeyStep),

	kindFleetAutonomy:     onControl(Format2, (*Control).fleetAutonomy),
	kindFleetReservations: onControl(Format2, (*Control).fleetReservations),
	kindIdentityPut:       onControl(Format2, (*Control).identityPut),
	kindIdentityRotate:    onControl(Format2, (*Control).identityRotate),
	kindIdentityState:     onControl(Format2, (*Control).identityState),
	kindPitfallReport:     onControl(Format2, (*Control).pitfallReport),
	kindPitfallRemove:     onControl(Format2, (*Control).pitfallRemove),
	kindLeaderStand:       onControl(Format2, (*Control).leaderStand),
	kindLeaderResign:      onControl(Format2, (*Control).leaderResign),
	kindLeadersDue:        onControl(Format2, (*Control).leadersDue),
	kindAgentPermit:       onControl(Format2, (*Control).agentPermit),
	kindAgentOpinion:      onControl(Format2, (*Control).agentOpinion),

	kindCertify:        onControl(Format2, (*Control).certify),
	kindCertificateEnd: onControl(Format2, (*Control).certificateEnd),
	kindFleetDemands:   onControl(Format2, (*Control).fleetDemands),

	kindCertifyVersion:   onControl(Format3, (*Control).certifyVersion),
	kindFleetEvalDemands: onControl(Format3, (*Control).fleetEvalDemands),

	kindCredentialPut:    onControl(Format2, (*Control).credentialPut),
	kindCredentialRemove: onControl(Format2, (*Control).credentialRemove),
	kindSecretReseal:     onControl(Format2, (*Control).secretReseal),
	kindCallsMade:        onControl(Format2, (*Control).callsMade),
	kindBudgetPut:        onControl(Format2, (*Control).budgetPut),
	kindBudgetRemove:     onControl(Format2, (*Control).budgetRemove),
	kindBudgetDraw:       onControl(Format2, (*Control).budgetDraw),
	kindOutletPut:        onControl(Format2, (*Control).outletPut),
	kindOutletRemove:     onControl(Format2, (*Control).outletRemove),
	kindOutletSent:       onControl(Format2, (*Control).outletSent),
	kindDocumentPut:      onControl(Format2, (*Control).documentPut),
	kindDocumentRemove:   onControl(Format2, (*Control).documentRemove),

	kindNodeZone:       onControl(Format4, (*Control).nodeZone),
	kindReplicationSet: onControl(Format3, (*Control).replicationSet),
	kindNodeReplace:    onControl(Format3, (*Control).nodeReplace),
	kindNodeReadmit:    onControl(Format3, (*Control).nodeReadmit),
	kindFirstTokenPut:  onControl(Format3, (*Control).firstTokenPut),

	kindAgentContact:   onControl(Format6, (*Control).agentContact),
	kindAgentOwner:     onControl(Format3, (*Control).agentOwner),
	kindReportIssued:   onControl(Format3, (*Control).reportIssued),
	kindBackupReport:   onControl(Format3, (*Control).backupReport),
	kindResourcePut:    onControl(Format3, (*Control).resourcePut),
	kindResourceDelete: onControl(Format3, (*Control).resourceDelete),
	kindTalliesImport:  onControl(Format3, (*Control).talliesImport),
	kindTalliesAdd:     onControl(Format3, (*Control).talliesAdd),
	kindScoresPut:      onControl(Format3, (*Control).scoresPut),

	kindBudgetPutExtended: onControl(Format3, (*Control).budgetPutExtended),
	kindSpending:          onControl(Format3, (*Control).spending),
	kindAccountsDelete:    onControl(Format3, (*Control).accountsDelete),
	kindSpendingFormat4:   onControl(Format4, (*Control).spending),
	kindChargeAdjust:      onControl(Format4, (*Control).chargeAdjust),
	kindCostCorrect:       onControl(Format5, (*Control).costCorrect),

	kindCredentialUpdate: onControl(Format3, (*Control).credentialUpdate),
	kindOutletProgress:   onControl(Format3, (*Control).outletProgress),
	kindOutletRedeliver:  onControl(Format3, (*Control).outletRedeliver),
	kindFleetManaged:     onControl(Format3, (*Control).fleetManaged),
}

// commandOf is a pointer to the command type T.
type commandOf[T any] interface {
	*T
	Command
}

func onTasks[T any, P commandOf[T]](since uint8) commandInfo {
	return commandInfo{empty: func() Command { return P(new(T)) }, since: since}
}

func onTxn[T any, P commandOf[T]](since uint8) commandInfo {
	info := onTasks[T, P](since)
	info.txn = true
	return info
}

func onControl[T any, P commandOf[T]](since uint8, apply func(*Control, P) Outcome) commandInfo {
	info := onTasks[T, P](since)
	info.control = func(c *Control, x Command) Outcome { return apply(c, x.(P)) }
	return info
}

// newCommand returns a zero command of kind k, or nil if k is unknown.
func newCommand(k kind) Command {
	if commands[k].empty == nil {
		return nil
	}
	return commands[k].empty()
}
