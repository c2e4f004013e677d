package nodetest

import (
	"fmt"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/node/internal/testhook"
)

// sampleInterval is the number of a cluster's ordinary acknowledgements for each one that is checked.
const sampleInterval = 293

// durabilityChecks counts a cluster's checks by rule.
type durabilityChecks struct {
	ordinary atomic.Int64 // acknowledgements that were not rare

	mu       sync.Mutex // guards the fields below
	counts   map[string]int
	violated bool // later violations would only repeat the first
}

// DurabilityChecks returns how often each kind of promise was checked against a disk; see Options.Seed.
func (c *Cluster) DurabilityChecks() map[string]int {
	counts := map[string]int{"disk/vote": 0, "disk/entries": 0, "disk/own-entries": 0, "disk/replaced-entries": 0, "disk/snapshot": 0}
	c.durability.mu.Lock()
	defer c.durability.mu.Unlock()
	maps.Copy(counts, c.durability.counts)
	return counts
}

// simulatedDisk is the disk of one process in a simulation. The store finds its methods by their names.
type simulatedDisk struct {
	vfs.FS
	testhook.Thresholds
	memory  *vfs.MemFS // what FS wraps; the node gets another one when the process is killed
	node    *Node
	process *process

	// mu keeps a copy of the disk from overlapping Link or ReuseForWrite. These take the disk's
	// read lock twice, and would deadlock.
	mu sync.Mutex
}

func (d *simulatedDisk) Unwrap() vfs.FS { return d.FS }

func (d *simulatedDisk) Link(oldname, newname string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.FS.Link(oldname, newname)
}

func (d *simulatedDisk) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.FS.ReuseForWrite(oldname, newname, category)
}

// CheckSynced verifies a replica's promise on the data that a power cut would leave now. It skips a disk that the
// test has damaged, and a killed process, whose messages reach nobody.
func (d *simulatedDisk) CheckSynced(rule string, rare bool, verify func(synced vfs.FS) error) {
	if d.process.killed.Load() || d.node.faults.damaged.Load() {
		return
	}
	checks := &d.node.c.durability
	if !rare && checks.ordinary.Add(1)%sampleInterval != 0 {
		return
	}
	err := verify(d.syncedData())
	checks.mu.Lock()
	defer checks.mu.Unlock()
	checks.counts["disk/"+rule]++
	if err != nil && !checks.violated {
		checks.violated = true
		fmt.Printf("VIOLATION disk/%s: %s: %v\n", rule, d.node.ID, err) // at once, because a panic would lose the test's log
		d.node.c.t.Fail()
	}
}

func (d *simulatedDisk) syncedData() vfs.FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.memory.CrashClone(vfs.CrashCloneCfg{})
}
