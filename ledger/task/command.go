package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

//go:generate go run ../internal/codecgen

// command is a command of this package.
type command interface {
	shard.Command
	read(r *wire.Reader)
}

// DecodeCommand decodes b, which must hold exactly one command of this package. The result does not alias b.
func DecodeCommand(b []byte) (shard.Command, error) {
	if err := wire.CheckSize(b); err != nil {
		return nil, err
	}
	return wire.DecodeCommand(b, newCommand, command.read)
}

// commandInfo describes a command kind.
type commandInfo struct {
	empty func() command
}

// commands lists each kind with the format that introduced it; see "Add a command" in package ledger. The numbers are part
// of the encoding. Package codecgen derives the constants, such as kindSubmit, the plain codecs and wire.Kinds from the rows.
var commands = [256]commandInfo{
	// Tasks
	1: onTasks[Submit](shard.Format1),
	2: onTasks[Complete](shard.Format1),
	3: onTasks[Fail](shard.Format1),
	4: onTasks[Expire](shard.Format1),
	5: onTasks[Due](shard.Format1),
	6: onTasks[Timeout](shard.Format1),
	7: onTasks[Cancel](shard.Format1),
	8: onTasks[Retry](shard.Format1),
	9: onTasks[Refused](shard.Format1),

	213: onTasks[Compressed](shard.Format3),

	// Transactions
	kindDeclare: onTasks[Declare](shard.Format1),
	11:          onTasks[Lease](shard.Format1),
	12:          onTasks[Release](shard.Format1),
	13:          onTasks[Decide](shard.Format1),
	14:          onTasks[Hold](shard.Format1),
	15:          onTasks[Resolve](shard.Format1),
	16:          onTasks[Doubt](shard.Format1),
	17:          onTasks[Attach](shard.Format1),
	18:          onTasks[Rollback](shard.Format1),
	19:          onTasks[Saga](shard.Format1),
	20:          onTasks[SagaAsk](shard.Format1),
	21:          onTasks[StepEnded](shard.Format1),
	22:          onTasks[Watch](shard.Format1),
	23:          onTasks[Dependency](shard.Format1),
	24:          onTasks[Ack](shard.Format1),
	44:          onTasks[Recall](shard.Format1),
	26:          onTasks[Steal](shard.Format1),
	27:          onTasks[Interrupt](shard.Format2),
	28:          onTasks[Restate](shard.Format2),
	103:         onTasks[Ruled](shard.Format1),

	// Attempts
	202:                onTasks[ResolveAttempt](shard.Format3),
	kindEndAttempt:     onTasks[EndAttempt](shard.Format3),
	35:                 onTasks[Wake](shard.Format4),
	203:                onTasks[Pin](shard.Format3),
	204:                onTasks[Unpin](shard.Format3),
	kindDeclareFormat3: onTasks[Declare](shard.Format3),

	// Steps
	kindSaveSteps: onTasks[SaveSteps](shard.Format3),
	51:            onTasks[Suspend](shard.Format3),
	52:            onTasks[Signal](shard.Format3),
	53:            onTasks[AnswerStep](shard.Format3),
	54:            onTasks[FilePart](shard.Format3),
	55:            onTasks[RetryFrom](shard.Format3),
	56:            onTasks[Spawn](shard.Format3),
	57:            onTasks[ChildReport](shard.Format3),
	58:            onTasks[ChildRelease](shard.Format3),

	kindSaveStepsFormat4: onTasks[SaveSteps](shard.Format4),
	60:                   onTasks[Continue](shard.Format4),
	61:                   onTasks[Fork](shard.Format4),
	62:                   onTasks[ClaimChild](shard.Format4),
	63:                   onTasks[DiscardEffect](shard.Format4),
	251:                  onTasks[Readdress](shard.Format4),

	kindSaveStepsFormat5: onTasks[SaveSteps](shard.Format5),
	206:                  onTasks[UndoChild](shard.Format5),
	209:                  onTasks[IfFinished](shard.Format5),
	157:                  onTasks[LoseLock](shard.Format5),
	207:                  onTasks[Dismiss](shard.Format5),
	208:                  onTasks[RetryForChild](shard.Format5),
	179:                  onTasks[RetryOnce](shard.Format8),
	178:                  onTasks[RetryUnfinished](shard.Format9),

	// Outages
	kindEndAttemptInOutage: onTasks[EndAttempt](shard.Format6),
	kindSaveStepsFormat6:   onTasks[SaveSteps](shard.Format6),
	216:                    onTasks[EndBackoff](shard.Format6),
	217:                    onTasks[RecordRequests](shard.Format6),

	// Callbacks
	196: onTasks[CallbackSignal](shard.Format9),

	// Revisions
	227: onTasks[SetRevision](shard.Format9),

	// Customers
	36: onTasks[RecallForCustomer](shard.Format9),
	39: onTasks[SagaForCustomer](shard.Format9),

	// Locks in workflows
	218: onTasks[LendReservation](shard.Format6),
	224: onTasks[MarkBlock](shard.Format6),

	// Data classes
	242: onTasks[TakeClasses](shard.Format6),

	// Shared children
	243: onTasks[UndoClaim](shard.Format6),

	// Tool calls
	244: onTasks[NoteToolRequest](shard.Format7),
	252: onTasks[RenewDeadline](shard.Format7),
	253: onTasks[CompleteFailed](shard.Format7),

	// Reused keys of a link's copies
	235: onTasks[SupersedeCopy](shard.Format8),
	247: onTasks[AdoptCopy](shard.Format8),

	// Exact output
	228: onTasks[WithOutputPatch](shard.Format8),

	// Keyed workflows
	154: onTasks[KeySend](shard.Format5),
	155: onTasks[KeyDelete](shard.Format5),
	156: onTasks[KeysDue](shard.Format5),

	48:  onTasks[RetryRun](shard.Format6),
	158: onTasks[KeyCancel](shard.Format6),
	159: onTasks[KeyDeleteForReason](shard.Format6),

	// The purge of a fleet
	248: onTasks[PurgeTaskRows](shard.Format6),
	111: onTasks[FencePurge](shard.Format9),

	// Lost history
	104: onTasks[Reconcile](shard.Format4),
	109: onTasks[EndVerificationPeriod](shard.Format9),

	97: onTasks[WithdrawVerdict](shard.Format4),

	// Growth
	107: onTasks[Fence](shard.Format4),

	// Rules and gates
	220: onTasks[Tighten](shard.Format3),
	221: onTasks[JudgedVerification](shard.Format3),

	// Evidence
	80: onTasks[JudgeResult](shard.Format3),

	// Schedules
	246: onTasks[ScheduleAdvance](shard.Format3),

	// Tombstones
	175: onTasks[EvictEffects](shard.Format3),
	176: onTasks[ExpireTombstones](shard.Format3),
	152: onTasks[Prune](shard.Format4),
	153: onTasks[Trim](shard.Format4),
	177: onTasks[MarkSessionGap](shard.Format8),

	// Concurrency and rate limits
	236: onTasks[LimitPut](shard.Format3),
	237: onTasks[LimitUse](shard.Format3),
	238: onTasks[LimitGrant](shard.Format3),
	239: onTasks[LimitsDue](shard.Format3),
	240: onTasks[LimitRecount](shard.Format3),
	241: onTasks[LimitHolders](shard.Format3),

	// Handoffs
	130: onTasks[HandoffOffer](shard.Format2),
	131: onTasks[HandoffAccept](shard.Format2),
	132: onTasks[HandoffAnswer](shard.Format2),
	// Reservations
	120: onTasks[Reserve](shard.Format2),
	121: onTasks[Prolong](shard.Format2),
	122: onTasks[Unreserve](shard.Format2),
	123: onTasks[ReservationsDue](shard.Format2),

	133:              onTasks[PassReservations](shard.Format2),
	134:              onTasks[Consent](shard.Format2),
	kindDeclareGated: onTasks[Declare](shard.Format2),
	141:              onTasks[Judged](shard.Format2),
	// Messages
	kindMessageSend: onTasks[MessageSend](shard.Format2),
	kindMessageRead: onTasks[MessageRead](shard.Format2),
	164:             onTasks[MessagesDue](shard.Format2),
	96:              onTasks[EraseCopies](shard.Format3),

	kindMessageSendInFleet: onTasks[MessageSend](shard.Format3),
	kindMessageReadInFleet: onTasks[MessageRead](shard.Format3),

	// Commands that are safe to deliver late
	170: onTasks[UnreserveAsOf](shard.Format3),

	// Shard maintenance
	194: onTasks[ClockStepSince](shard.Format4),
	41:  onTasks[Erase](shard.Format1),
	42:  onTasks[Evict](shard.Format1),
	43:  onTasks[EvictSettled](shard.Format1),
}

// commandOf is a pointer to the command type T.
type commandOf[T any] interface {
	*T
	command
}

func onTasks[T any, P commandOf[T]](_ uint8) commandInfo {
	return commandInfo{empty: func() command { return P(new(T)) }}
}

// newCommand returns a zero command of kind k, or nil if this package has no such kind.
func newCommand(k wire.Kind) command {
	if commands[k].empty == nil {
		return nil
	}
	return commands[k].empty()
}

// invalid rejects a command that no state could accept.
func invalid(detail string) shard.Outcome { return shard.Outcome{Code: shard.Invalid, Detail: detail} }
