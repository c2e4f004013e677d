package testhook

// Thresholds holds the sizes that a simulation lowers, each by the name of the constant or setting that it replaces.
// It is nil in production, and is never modified once a node has it.
type Thresholds map[string]int

// Threshold returns a lowered size, or 0 if the standard one applies.
func (t Thresholds) Threshold(name string) int { return t[name] }
