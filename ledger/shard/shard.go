package shard

// At is a command's position and timestamp in the log.
type At struct {
	Index, Term uint64
	TimeMillis  int64 // set by the proposer; ledger time never decreases
}

// Head is the end of an audit chain: the number of records and the hash of the last one.
// A chain without records has the hash of [NewChain].
type Head struct {
	Seq  uint64
	Hash [32]byte
}

// KV is one row of the state checkpoint. It is a type alias so that the store can accept large
// batches without converting them.
type KV = struct{ Key, Value []byte }

// Cold reads the state checkpoint, which must contain the rows of every thawed Freeze. It is safe
// for concurrent use.
type Cold interface {
	// Get returns a copy of the value.
	Get(key []byte) (value []byte, found bool, err error)
	// Scan calls fn for each row in [from, to), in key order, until fn returns false. key and value
	// are valid only during the call.
	Scan(from, to []byte, fn func(key, value []byte) bool) error
}

// ControlShard is the number of the control shard.
const ControlShard = 0
