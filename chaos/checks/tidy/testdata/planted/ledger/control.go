package ledger

type node struct{ id string }

func (n *node) busy(s slot) bool { return s.task != "" }
