package compliance

// WireDecision is the JSON form of a [Decision] between nodes. It adds the fields that the decision's own
// JSON omits.
type WireDecision struct {
	Decision  Decision          `json:"decision"`
	Seen      map[string]string `json:"seen"`
	Approvers []int             `json:"approvers"` // by violation
}

// Wire returns the form of d that another node can decode.
func (d *Decision) Wire() WireDecision {
	w := WireDecision{Decision: *d, Seen: d.Seen}
	for _, v := range d.Violations {
		w.Approvers = append(w.Approvers, v.approvers)
	}
	return w
}

// Decode is the inverse of [Decision.Wire].
func (w *WireDecision) Decode() Decision {
	d := w.Decision
	d.Seen = w.Seen
	for i := range min(len(d.Violations), len(w.Approvers)) {
		d.Violations[i].approvers = w.Approvers[i]
	}
	return d
}
