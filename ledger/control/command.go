package control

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

// decodeEntry decodes a command from the control shard's log. A command of the task shards is returned as nil, also
// inside an Attributed command.
func decodeEntry(b []byte) (shard.Command, error) {
	switch wire.KindOf(b).Owner {
	case wire.OwnerTask:
		return nil, nil
	case wire.OwnerShard:
		x, inner, err := shard.DecodeCommand(b)
		if len(inner) == 0 || wire.KindOf(inner).Owner == wire.OwnerTask {
			return x, err
		}
		attributed := x.(*shard.Attributed)
		attributed.Command, _ = DecodeCommand(inner)
		if ObjectOf(attributed.Command) == (Object{}) {
			return nil, wire.ErrNotAttributable
		}
		return attributed, nil
	}
	return wire.DecodeCommand(b, newCommand, command.read)
}

// commandInfo describes a command kind.
type commandInfo struct {
	empty func() command
	apply func(*Control, command) shard.Outcome
}

// commands lists each kind with the format that introduced it; see "Add a command" in package ledger. The numbers are part
// of the encoding. Package codecgen derives the constants, such as kindNodeUp, the plain codecs and wire.Kinds from the rows.
var commands = [256]commandInfo{
	// The extension of retention
	kindFleetRetentionFormat9: onControl(shard.Format9, (*Control).fleetRetention),

	// Customers' calls and budgets
	kindSpendingFormat9:  onControl(shard.Format9, (*Control).spending),
	kindBudgetPutFormat9: onControl(shard.Format9, (*Control).budgetPutExtended),
	86:                   onControl(shard.Format9, (*Control).budgetOverride),

	// Dead letters
	kindFleetRetentionFormat6: onControl(shard.Format6, (*Control).fleetRetention),

	// The purge of a fleet
	249: onControl(shard.Format6, (*Control).purgeRows),

	98: onControl(shard.Format4, (*Control).certificateRestore),

	// Growth
	105: onControl(shard.Format4, (*Control).grow),
	106: onControl(shard.Format4, (*Control).growthLimit),

	// Rules and gates
	222: onControl(shard.Format3, (*Control).fleetBindOwn),
	223: onControl(shard.Format3, (*Control).documentSwap),

	// Evidence
	81: onControl(shard.Format3, (*Control).fleetAutonomyEvidence),

	// Commands that are safe to deliver late
	171: onControl(shard.Format3, (*Control).leaderResignAsOf),
	172: onControl(shard.Format3, (*Control).agentDeregisterAsOf),
	173: onControl(shard.Format3, (*Control).leaderRenew),
	174: onControl(shard.Format3, (*Control).cutoffPut),

	// Members, agents, rules and budgets
	64:                 onControl(shard.Format1, (*Control).clusterInit),
	65:                 onControl(shard.Format1, (*Control).nodeUp),
	66:                 onControl(shard.Format1, (*Control).nodeRemove),
	90:                 onControl(shard.Format1, (*Control).nodeKey),
	67:                 onControl(shard.Format1, (*Control).agentRegister),
	68:                 onControl(shard.Format1, (*Control).agentState),
	69:                 onControl(shard.Format1, (*Control).agentDeregister),
	70:                 onControl(shard.Format1, (*Control).placementInit),
	71:                 onControl(shard.Format1, (*Control).nodeAdmit),
	72:                 onControl(shard.Format1, (*Control).nodeJoin),
	73:                 onControl(shard.Format1, (*Control).nodeState),
	74:                 onControl(shard.Format1, (*Control).nodeRetire),
	75:                 onControl(shard.Format1, (*Control).nodeUninvite),
	kindFleetRetention: onControl(shard.Format1, (*Control).fleetRetention),
	92:                 onControl(shard.Format1, (*Control).fleetRecords),
	100:                onControl(shard.Format1, (*Control).packPut),
	101:                onControl(shard.Format1, (*Control).packRemove),
	102:                onControl(shard.Format1, (*Control).fleetBind),
	112:                onControl(shard.Format2, (*Control).tokenPut),
	113:                onControl(shard.Format2, (*Control).tokenRemove),
	114:                onControl(shard.Format2, (*Control).rekeyBegin),
	115:                onControl(shard.Format2, (*Control).rekeyStep),

	135: onControl(shard.Format2, (*Control).fleetAutonomy),
	124: onControl(shard.Format2, (*Control).fleetReservations),
	116: onControl(shard.Format2, (*Control).identityPut),
	117: onControl(shard.Format2, (*Control).identityRotate),
	118: onControl(shard.Format2, (*Control).identityState),
	160: onControl(shard.Format2, (*Control).pitfallReport),
	161: onControl(shard.Format2, (*Control).pitfallRemove),
	165: onControl(shard.Format2, (*Control).leaderStand),
	166: onControl(shard.Format2, (*Control).leaderResign),
	167: onControl(shard.Format2, (*Control).leadersDue),
	150: onControl(shard.Format2, (*Control).agentPermit),
	151: onControl(shard.Format2, (*Control).agentOpinion),

	146: onControl(shard.Format2, (*Control).certify),
	147: onControl(shard.Format2, (*Control).certificateEnd),
	148: onControl(shard.Format2, (*Control).fleetDemands),

	84: onControl(shard.Format3, (*Control).certifyVersion),
	85: onControl(shard.Format3, (*Control).fleetEvalDemands),

	180: onControl(shard.Format2, (*Control).credentialPut),
	181: onControl(shard.Format2, (*Control).credentialRemove),
	182: onControl(shard.Format2, (*Control).secretReseal),
	183: onControl(shard.Format2, (*Control).callsMade),
	184: onControl(shard.Format2, (*Control).budgetPut),
	185: onControl(shard.Format2, (*Control).budgetRemove),
	186: onControl(shard.Format2, (*Control).budgetDraw),
	190: onControl(shard.Format2, (*Control).outletPut),
	191: onControl(shard.Format2, (*Control).outletRemove),
	192: onControl(shard.Format2, (*Control).outletSent),
	142: onControl(shard.Format2, (*Control).documentPut),
	143: onControl(shard.Format2, (*Control).documentRemove),

	89: onControl(shard.Format4, (*Control).nodeZone),
	76: onControl(shard.Format3, (*Control).replicationSet),
	77: onControl(shard.Format3, (*Control).nodeReplace),
	78: onControl(shard.Format3, (*Control).nodeReadmit),
	79: onControl(shard.Format3, (*Control).firstTokenPut),

	229: onControl(shard.Format6, (*Control).agentContact),
	245: onControl(shard.Format3, (*Control).agentOwner),
	88:  onControl(shard.Format3, (*Control).reportIssued),
	219: onControl(shard.Format3, (*Control).backupReport),
	230: onControl(shard.Format3, (*Control).resourcePut),
	231: onControl(shard.Format3, (*Control).resourceDelete),
	232: onControl(shard.Format3, (*Control).talliesImport),
	233: onControl(shard.Format3, (*Control).talliesAdd),
	234: onControl(shard.Format3, (*Control).scoresPut),

	kindBudgetPutExtended: onControl(shard.Format3, (*Control).budgetPutExtended),
	kindSpending:          onControl(shard.Format3, (*Control).spending),
	32:                    onControl(shard.Format3, (*Control).accountsDelete),
	kindSpendingFormat4:   onControl(shard.Format4, (*Control).spending),
	34:                    onControl(shard.Format4, (*Control).chargeAdjust),
	197:                   onControl(shard.Format5, (*Control).costCorrect),

	187: onControl(shard.Format3, (*Control).credentialUpdate),
	37:  onControl(shard.Format3, (*Control).outletProgress),
	38:  onControl(shard.Format3, (*Control).outletRedeliver),
	210: onControl(shard.Format3, (*Control).fleetManaged),
}

// commandOf is a pointer to the command type T.
type commandOf[T any] interface {
	*T
	command
}

func onControl[T any, P commandOf[T]](_ uint8, apply func(*Control, P) shard.Outcome) commandInfo {
	return commandInfo{
		empty: func() command { return P(new(T)) },
		apply: func(c *Control, x command) shard.Outcome { return apply(c, x.(P)) },
	}
}

// newCommand returns a zero command of kind k, or nil if this package has no such kind.
func newCommand(k wire.Kind) command {
	if commands[k].empty == nil {
		return nil
	}
	return commands[k].empty()
}
