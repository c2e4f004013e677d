package shard

import "github.com/quorate/quorate/ledger/internal/enum"

// Guarantee is a task's delivery guarantee. It determines what happens if the task's agent
// disappears.
type Guarantee uint8

// The guarantees.
const (
	BestEffort Guarantee = iota + 1
	AtLeastOnce
	ExactlyOnce
)

var guaranteeNames = []string{"", "best_effort", "at_least_once", "exactly_once"}

var guaranteeAliases = []string{"", "atp-1", "atp-2", "atp-3"}

func (g Guarantee) String() string { return enum.Name(guaranteeNames, uint8(g)) }

// ParseGuarantee parses a guarantee name or its Transaction Protocol alias.
func ParseGuarantee(name string) (Guarantee, error) {
	i, err := enum.Parse("guarantee", guaranteeNames[1:], name)
	if err != nil {
		alias, aerr := enum.Parse("guarantee", guaranteeAliases[1:], name)
		if aerr != nil {
			return 0, err
		}
		i = alias
	}
	return Guarantee(i + 1), nil
}
