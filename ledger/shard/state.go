package shard

import (
	"fmt"

	"github.com/quorate/quorate/ledger/internal/enum"
)

// State is a task's life cycle state. The values are part of the encoding and must not change. The
// ledger never stores StateAssigned. A task whose lease exists only in the shard leader's memory
// stays in StateReady.
type State uint8

// The states.
const (
	StateSubmitted State = iota + 1
	StateAwaitingApproval
	StateReady
	StateAssigned
	StateRunning
	StateCompleted
	StateFailed
	StateCancelled
	StateTimedOut
	StateUnknown
	StateRollingBack
	StateRolledBack

	stateEnd
)

// NumStates bounds arrays indexed by State; index 0 is unused.
const NumStates = int(stateEnd)

// stateNames holds each state's Quorate name, L5 (Coordination Protocol) name and L7 (Transaction
// Protocol) name.
var stateNames = [NumStates][3]string{
	StateSubmitted:        {"submitted", "SUBMITTED", "INTENDED"},
	StateAwaitingApproval: {"awaiting_approval", "SUBMITTED", "INTENDED"},
	StateReady:            {"ready", "SUBMITTED", "APPROVED"},
	StateAssigned:         {"assigned", "ASSIGNED", "APPROVED"},
	StateRunning:          {"running", "IN_PROGRESS", "EXECUTING"},
	StateCompleted:        {"completed", "COMPLETED", "COMPLETED"},
	StateFailed:           {"failed", "FAILED", "FAILED"},
	StateCancelled:        {"cancelled", "CANCELLED", "FAILED"},
	StateTimedOut:         {"timed_out", "TIMED_OUT", "FAILED"},
	StateUnknown:          {"unknown", "IN_PROGRESS", "EXECUTING"},
	StateRollingBack:      {"rolling_back", "FAILED", "ROLLING_BACK"},
	StateRolledBack:       {"rolled_back", "FAILED", "ROLLED_BACK"},
}

// String returns the state's name, or "" for an invalid state.
func (s State) String() string { return s.name(0) }

// L5 returns the state's name in the Coordination Protocol.
func (s State) L5() string { return s.name(1) }

// L7 returns the state's name in the Transaction Protocol.
func (s State) L7() string { return s.name(2) }

func (s State) name(i int) string {
	if s >= stateEnd {
		return ""
	}
	return stateNames[s][i]
}

// Terminal reports whether the task has finished. Only a retry, rollback or manual resolution
// leaves a terminal state.
func (s State) Terminal() bool {
	return s >= StateCompleted && s <= StateTimedOut || s == StateRolledBack
}

// ParseState parses a state name.
func ParseState(name string) (State, error) {
	for s := StateSubmitted; s < stateEnd; s++ {
		if enum.Matches(name, s.String()) {
			return s, nil
		}
	}
	return 0, fmt.Errorf("ledger: unknown state %q", name)
}

// KeyRange is the checkpoint keys from First through Last. It is a type alias, like [KV].
type KeyRange = struct{ First, Last []byte }
