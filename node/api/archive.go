package api

// ArchiveRun is a range of records removed from a shard's journal.
type ArchiveRun struct {
	Shard   uint32 `json:"shard"`
	First   uint64 `json:"first"`
	Last    uint64 `json:"last"`
	File    string `json:"file,omitempty" doc:"File in the archive directory; FILE.checkpoint and FILE.keys are stored next to it"`
	Dropped bool   `json:"dropped,omitempty" doc:"True if the records were deleted without archiving, according to their fleets' retention settings"`
}

// ArchivePage lists the ranges that a node archived for this request, and all records that are no
// longer in its journals.
type ArchivePage struct {
	NodeID    string       `json:"node_id"`
	Directory string       `json:"directory"`
	Runs      []ArchiveRun `json:"runs"`
	Archived  []Archived   `json:"archived,omitempty"`
}
