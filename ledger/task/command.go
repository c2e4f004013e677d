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
	txn   bool // Tasks dispatches it to decideTxn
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
	kindDeclare: onTxn[Declare](shard.Format1),
	11:          onTxn[Lease](shard.Format1),
	12:          onTxn[Release](shard.Format1),
	13:          onTxn[Decide](shard.Format1),
	14:          onTxn[Hold](shard.Format1),
	15:          onTxn[Resolve](shard.Format1),
	16:          onTxn[Doubt](shard.Format1),
	17:          onTxn[Attach](shard.Format1),
	18:          onTxn[Rollback](shard.Format1),
	19:          onTxn[Saga](shard.Format1),
	20:          onTxn[SagaAsk](shard.Format1),
	21:          onTxn[StepEnded](shard.Format1),
	22:          onTxn[Watch](shard.Format1),
	23:          onTxn[Dependency](shard.Format1),
	24:          onTxn[Ack](shard.Format1),
	44:          onTxn[Recall](shard.Format1),
	26:          onTxn[Steal](shard.Format1),
	27:          onTxn[Interrupt](shard.Format2),
	28:          onTxn[Restate](shard.Format2),
	103:         onTxn[Ruled](shard.Format1),

	// Attempts
	202:                onTxn[ResolveAttempt](shard.Format3),
	kindEndAttempt:     onTxn[EndAttempt](shard.Format3),
	35:                 onTxn[Wake](shard.Format4),
	203:                onTxn[Pin](shard.Format3),
	204:                onTxn[Unpin](shard.Format3),
	kindDeclareFormat3: onTxn[Declare](shard.Format3),

	// Steps
	kindSaveSteps: onTxn[SaveSteps](shard.Format3),
	51:            onTxn[Suspend](shard.Format3),
	52:            onTxn[Signal](shard.Format3),
	53:            onTxn[AnswerStep](shard.Format3),
	54:            onTxn[FilePart](shard.Format3),
	55:            onTxn[RetryFrom](shard.Format3),
	56:            onTxn[Spawn](shard.Format3),
	57:            onTxn[ChildReport](shard.Format3),
	58:            onTxn[ChildRelease](shard.Format3),

	kindSaveStepsFormat4: onTxn[SaveSteps](shard.Format4),
	60:                   onTxn[Continue](shard.Format4),
	61:                   onTxn[Fork](shard.Format4),
	62:                   onTxn[ClaimChild](shard.Format4),
	63:                   onTxn[DiscardEffect](shard.Format4),
	251:                  onTxn[Readdress](shard.Format4),

	kindSaveStepsFormat5: onTxn[SaveSteps](shard.Format5),
	206:                  onTxn[UndoChild](shard.Format5),
	209:                  onTxn[IfFinished](shard.Format5),
	157:                  onTxn[LoseLock](shard.Format5),
	207:                  onTxn[Dismiss](shard.Format5),
	208:                  onTxn[RetryForChild](shard.Format5),
	179:                  onTxn[RetryOnce](shard.Format8),

	// Outages
	kindEndAttemptInOutage: onTxn[EndAttempt](shard.Format6),
	kindSaveStepsFormat6:   onTxn[SaveSteps](shard.Format6),
	216:                    onTxn[EndBackoff](shard.Format6),
	217:                    onTxn[RecordRequests](shard.Format6),

	// Locks in workflows
	218: onTxn[LendReservation](shard.Format6),
	224: onTxn[MarkBlock](shard.Format6),

	// Data classes
	242: onTxn[TakeClasses](shard.Format6),

	// Shared children
	243: onTxn[UndoClaim](shard.Format6),

	// Tool calls
	244: onTxn[NoteToolRequest](shard.Format7),
	252: onTxn[RenewDeadline](shard.Format7),
	253: onTxn[CompleteFailed](shard.Format7),

	// Reused keys of a link's copies
	235: onTxn[SupersedeCopy](shard.Format8),
	247: onTxn[AdoptCopy](shard.Format8),

	// Exact output
	228: onTxn[WithOutputPatch](shard.Format8),

	// Keyed workflows
	154: onTxn[KeySend](shard.Format5),
	155: onTxn[KeyDelete](shard.Format5),
	156: onTxn[KeysDue](shard.Format5),

	48:  onTxn[RetryRun](shard.Format6),
	158: onTxn[KeyCancel](shard.Format6),
	159: onTxn[KeyDeleteForReason](shard.Format6),

	// The purge of a fleet
	248: onTxn[PurgeTaskRows](shard.Format6),

	// Lost history
	104: onTxn[Reconcile](shard.Format4),

	97: onTxn[WithdrawVerdict](shard.Format4),

	// Growth
	107: onTxn[Fence](shard.Format4),

	// Rules and gates
	220: onTxn[Tighten](shard.Format3),
	221: onTxn[JudgedVerification](shard.Format3),

	// Evidence
	80: onTxn[JudgeResult](shard.Format3),

	// Schedules
	246: onTxn[ScheduleAdvance](shard.Format3),

	// Tombstones
	175: onTxn[EvictEffects](shard.Format3),
	176: onTxn[ExpireTombstones](shard.Format3),
	152: onTxn[Prune](shard.Format4),
	153: onTxn[Trim](shard.Format4),
	177: onTxn[MarkSessionGap](shard.Format8),

	// Concurrency and rate limits
	236: onTxn[LimitPut](shard.Format3),
	237: onTxn[LimitUse](shard.Format3),
	238: onTxn[LimitGrant](shard.Format3),
	239: onTxn[LimitsDue](shard.Format3),
	240: onTxn[LimitRecount](shard.Format3),
	241: onTxn[LimitHolders](shard.Format3),

	// Handoffs
	130: onTxn[HandoffOffer](shard.Format2),
	131: onTxn[HandoffAccept](shard.Format2),
	132: onTxn[HandoffAnswer](shard.Format2),
	// Reservations
	120: onTxn[Reserve](shard.Format2),
	121: onTxn[Prolong](shard.Format2),
	122: onTxn[Unreserve](shard.Format2),
	123: onTxn[ReservationsDue](shard.Format2),

	133:              onTxn[PassReservations](shard.Format2),
	134:              onTxn[Consent](shard.Format2),
	kindDeclareGated: onTxn[Declare](shard.Format2),
	141:              onTxn[Judged](shard.Format2),
	// Messages
	kindMessageSend: onTxn[MessageSend](shard.Format2),
	kindMessageRead: onTxn[MessageRead](shard.Format2),
	164:             onTxn[MessagesDue](shard.Format2),
	96:              onTxn[EraseCopies](shard.Format3),

	kindMessageSendInFleet: onTxn[MessageSend](shard.Format3),
	kindMessageReadInFleet: onTxn[MessageRead](shard.Format3),

	// Commands that are safe to deliver late
	170: onTxn[UnreserveAsOf](shard.Format3),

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

func onTxn[T any, P commandOf[T]](since uint8) commandInfo {
	info := onTasks[T, P](since)
	info.txn = true
	return info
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
