package lineage

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/control"
)

// MaxRestores bounds the history so that it fits into one ledger document.
const MaxRestores = 32

// Restore is the point at which a cluster diverged from its source.
type Restore struct {
	Suffix string   `json:"suffix"`
	Last   []uint64 `json:"last"` // for each shard, the last log index taken from the source
}

// History lists the restores that led to a cluster, oldest first.
type History []Restore

const historyDocument = control.ClassRestore + "/history"

// Read returns the history stored in a control shard.
func Read(c *control.Control) (h History, err error) {
	for _, d := range c.Documents(control.ClassRestore) {
		if d.Name != historyDocument {
			continue
		}
		if err := json.Unmarshal(d.Text, &h); err != nil {
			return nil, fmt.Errorf("restore history: %w", err)
		}
	}
	return h, nil
}

// Extend returns the command that stores h with one more restore.
func (h History) Extend(clusterID [16]byte, last []uint64) (*control.DocumentPut, error) {
	h = append(slices.Clone(h), Restore{"-" + hex.EncodeToString(clusterID[:8]), last})
	if len(h) > MaxRestores {
		h = slices.Delete(h, 1, 2) // keep the first entry, which marks where event IDs start to have a suffix
	}
	text, err := json.Marshal(h)
	return &control.DocumentPut{Name: historyDocument, Text: text}, err
}

// Suffix returns the event ID suffix of the cluster that wrote a log entry, or "" for the original cluster.
// Because the suffix depends on the writer, an event that is redelivered after a restore keeps its ID.
func (h History) Suffix(shard uint32, index uint64) string {
	for _, r := range slices.Backward(h) {
		if shard >= uint32(len(r.Last)) || index > r.Last[shard] {
			return r.Suffix
		}
	}
	return ""
}
