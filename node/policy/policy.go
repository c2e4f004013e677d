package policy

import (
	"encoding/json"

	"github.com/quorate/quorate/ledger"
)

// Intent describes a task to a policy. The policy is evaluated before the task is declared, and
// again before its agent may proceed.
type Intent struct {
	Fleet, Action, Target string
	Agent                 string // for an action: the agent that declares it
	By, Session           string
	Guarantee             ledger.Guarantee
	Classification        string
	InheritedClasses      []string // those of its ancestors; the policy is also called with each sensitive one
	Regulations           []string
	Description           string
	Reversible            bool
	Approvers             int // approvals required so far
	Input, Context        json.RawMessage
}

// Ruling is a policy's decision about an intent. The zero Ruling allows it.
type Ruling struct {
	Refuse    bool             // reject the intent; Rule and Message give the reason
	Approve   bool             // an exactly_once task needs no human approval
	Approvers int              // minimum number of approvers
	Guarantee ledger.Guarantee // minimum guarantee level; 0: unchanged
	Rule      string           // the rule that decided
	Pack      string           // the rule's pack, as id@version
	Message   string
}

// Func rules on intents. It is called often and concurrently, and must return the same ruling for
// the same intent while the rules are unchanged.
//
// For an action with a blueprint qualifier, such as deploy@small, it is also called with the plain
// action. The stricter ruling applies; Approve counts only for the action as submitted.
type Func func(Intent) Ruling
