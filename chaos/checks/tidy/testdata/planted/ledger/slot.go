package ledger

type slot struct{ task string }

func holder() node { return node{} }
