package policy

import (
	"encoding/json"

	"github.com/quorate/quorate/ledger"
)

// Intent is what a rule decides about: a task before it is declared, and again
// before its agent is told to go.
type Intent struct {
	Fleet, Action, Target string
	Agent                 string // of an action: who declares it
	By, Session           string
	Guarantee             ledger.Guarantee
	Classification        string
	Regulations           []string
	Description           string
	Reversible            bool
	Approvers             int // asked for so far
	Input, Context        json.RawMessage
}

// Ruling is what the rules say of an intent. The zero Ruling lets it pass.
type Ruling struct {
	Refuse    bool             // it is not to happen; Rule and Message say why
	Approve   bool             // exactly_once: no human has to
	Approvers int              // at least so many people must approve
	Guarantee ledger.Guarantee // at least this level; 0: as it is
	Rule      string           // the rule that decided
	Pack      string           // its pack, id@version
	Message   string
}

// Func decides about intents. It is called often, from many goroutines, and
// says the same of the same intent while the rules stay the same.
//
// For an action with a blueprint qualifier, such as deploy@small, it is also called with the
// plain action. The stricter ruling applies; Approve counts only for the action as submitted.
type Func func(Intent) Ruling
