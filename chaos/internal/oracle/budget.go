package oracle

import "fmt"

// Bill compares what a mock model provider charged under one budget with what the cluster allowed and counted.
type Bill struct {
	Budget string `json:"budget"`
	// Limit is the budget's limit. If it was lowered, it is at least the cost of the calls admitted before that.
	Limit   float64 `json:"limit"`
	Billed  float64 `json:"billed"`
	Counted float64 `json:"counted"` // spent, reserved or unaccounted, according to the cluster
	Call    float64 `json:"call"`    // highest cost of one call
	Nodes   int     `json:"nodes"`
}

func overdrafts(bills []Bill) (found []Violation) {
	for _, b := range bills {
		slack := float64(b.Nodes) * b.Call
		if b.Billed > b.Limit+slack {
			found = append(found, Violation{Rule: RuleOverdraft, Detail: fmt.Sprintf("budget %s allows %g, plus one call of %g at each of %d nodes, but the provider billed %g", b.Budget, b.Limit, b.Call, b.Nodes, b.Billed)})
		}
		if b.Billed > b.Counted+slack {
			found = append(found, Violation{Rule: RuleUncounted, Detail: fmt.Sprintf("budget %s counts %g, but the provider billed %g", b.Budget, b.Counted, b.Billed)})
		}
	}
	return found
}
