//go:build integration

package clustertest_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// storedRow locates a row of a checkpoint.
type storedRow struct {
	shard uint32
	key   string
}

// kind returns the row's entry in shard.StoredKinds, or the zero value.
func (r storedRow) kind() shard.StoredKind {
	place, id := ledger.InTaskShard, r.key[:1]
	if r.shard == ledger.ControlShard {
		place = ledger.InControlShard
		if divided, ok := dividedTables[id]; ok {
			place = divided
			id = r.key[1 : 1+strings.IndexAny(r.key[1:], "/\x00")]
		}
	}
	for _, k := range shard.StoredKinds {
		if k.Place == place && k.ID == id {
			return k
		}
	}
	return shard.StoredKind{}
}

// dividedTables are the tables of the control shard that hold several kinds, by prefix.
var dividedTables = map[string]shard.Place{"R": ledger.InResources, "D": ledger.InDocuments, "e": ledger.InOutlets}

// isCounter reports whether the row has no name. Such a row holds the sequence number of its kind.
func (r storedRow) isCounter() bool { return strings.Trim(r.key[1:], "\x00") == "" }

func (r storedRow) String() string {
	return fmt.Sprintf("%s %q in shard %d", r.kind().Name, r.key, r.shard)
}

// store holds all rows of a node.
type store map[storedRow][]byte

// readStore writes a checkpoint of every shard, and returns its rows.
func readStore(c *nodetest.Cluster) store {
	t, r, rows := c.T(), c.Nodes[0].Router(), store{}
	for _, shard := range r.Store.Shards() {
		err := r.WaitCaughtUp(t.Context(), shard)
		if err == nil {
			status, _ := r.Store.ShardStatus(shard)
			err = r.Store.CheckpointAt(t.Context(), shard, status.Applied)
		}
		if err == nil {
			err = r.Store.Reader(shard).Scan(nil, nil, func(key, value []byte) bool {
				rows[storedRow{shard, string(key)}] = bytes.Clone(value)
				return true
			})
		}
		if err != nil {
			t.Fatalf("reading shard %d: %v", shard, err)
		}
	}
	for row := range rows {
		if row.kind().Name == "" {
			t.Fatalf("row %q of shard %d has no entry in ledger.StoredKinds", row.key, row.shard)
		}
	}
	return rows
}

// kindsWith returns the names of the kinds that have a row with the given text.
func (s store) kindsWith(text string) map[string]bool {
	kinds := map[string]bool{}
	for row, value := range s {
		if strings.Contains(row.key+string(value), text) {
			kinds[row.kind().Name] = true
		}
	}
	return kinds
}

func inStoreCluster(t *testing.T, test func(*nodetest.Cluster)) {
	o := nodetest.Options{Nodes: 1, Shards: 4, Secure: true, Config: func(c *node.Config) { c.EffectKeyRetention = 5 * time.Minute }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		putPacks(t, c)
		test(c)
	})
}

// create runs examples, and checks that each stores the kinds that it names.
func (w *tenant) create(examples []storedExample) *tenant {
	for _, x := range examples {
		x.create(w)
		w.Eventually("the store has the kinds "+x.kinds, func() error {
			stored := readStore(w.Cluster).kindsWith("")
			if missing := slices.DeleteFunc(strings.Fields(x.kinds), func(kind string) bool { return stored[kind] }); len(missing) > 0 {
				return fmt.Errorf("it lacks %v", missing)
			}
			return nil
		})
	}
	return w
}

// finishTasks cancels the fleet's tasks and unread messages.
func (w *tenant) finishTasks() {
	w.Eventually("all tasks have finished", func() error {
		done, err := w.Admin.Bulk(w.t.Context(), api.TaskFilter{FleetID: w.fleet}, api.BulkRequest{Verb: api.BulkCancel}, nil)
		if err == nil && done.Matched > 0 {
			err = fmt.Errorf("%d were open", done.Matched)
		}
		return err
	})
}

func (w *tenant) storedBytes() (total int64) {
	r := w.Nodes[0].Router()
	for shard := uint32(1); shard < r.Shards(); shard++ {
		r.TaskShard(shard).View(func(l *ledger.Tasks) { total += l.StoredBytes()[w.fleet] })
	}
	return total
}

func TestEveryStoredKindHasALifeCycle(t *testing.T) {
	operations := map[string]func(*nodetest.Cluster){"purge": checkPurge, "erasure": checkErasure, "retention": checkRetention,
		"quota": checkQuota, "backup": checkBackup, "rescue": checkRescue,
		"cluster": func(c *nodetest.Cluster) { newTenant(c, "tenant").create(clusterExamples) }}
	for _, name := range slices.Sorted(maps.Keys(operations)) {
		t.Run(name, func(t *testing.T) { inStoreCluster(t, operations[name]) })
	}
}

// checkPurge expects the rows of a neighbor with the same features, and no other.
func checkPurge(c *nodetest.Cluster) {
	t := c.T()
	newTenant(c, "neighbor").create(fleetExamples)
	c.Advance(time.Minute) // for the tallies and the neighbor's failed deliveries
	before := readStore(c)
	w := newTenant(c, "former-tenant").create(fleetExamples)
	unknown := ledger.ResourceID{Kind: "of_a_later_release", Fleet: w.fleet, Name: "x"}
	w.commit(&ledger.ResourcePut{ResourceID: unknown, JSON: []byte("{}")})
	w.ok(c.Admin.PurgeFleet(t.Context(), w.fleet))
	after := readStore(c)
	for row, value := range after {
		rule := row.kind().Purge
		if rule == ledger.PurgeKeeps || rule == ledger.PurgeIgnores || row.isCounter() {
			continue
		}
		_, old := before[row]
		ofKeptObject := row.kind().Name == "ownership" && storedRow{row.shard, row.key[1:]}.kind().Purge != ledger.PurgeObject
		if !ofKeptObject && (!old || strings.Contains(row.key+string(value), w.fleet)) {
			t.Errorf("the purge has left %v", row)
		}
	}
	for row := range before {
		if _, kept := after[row]; !kept && row.kind().Retention != ledger.RetainInUse {
			t.Errorf("the purge has deleted the neighbor's %v", row)
		}
	}
	if size := w.storedBytes(); size != 0 {
		t.Errorf("the purged fleet counts %d stored bytes, want 0", size)
	}

	w = newTenant(c, w.fleet)
	s := w.spec("chat")
	w.ok(w.ann.SendKeyed(t.Context(), api.KeyedSend{Task: s, Key: w.secret + "0", Name: "m", Value: []byte("1")}))
	if run := w.hold(w.agent, s); run.TaskID == "" || strings.Contains(string(w.Task(run.TaskID).Input), w.secret) {
		t.Errorf("the next tenant's first run is %+v, want one without a state", run.Lease)
	}
}

func checkErasure(c *nodetest.Cluster) {
	t, ctx := c.T(), c.T().Context()
	w := newTenant(c, "tenant").create(fleetExamples)
	holders := readStore(c).kindsWith(w.secret)
	for _, k := range shard.StoredKinds {
		if erased := k.Erasure != ledger.EraseNothing; erased != holders[k.Name] {
			t.Errorf("%s has the erasure rule %q, but holds a task's text: %t", k.Name, k.Erasure, holders[k.Name])
		}
	}
	w.finishTasks()
	keys, err := c.Admin.ListKeyed(ctx, api.KeyedFilter{FleetID: w.fleet})
	w.ok(nil, err)
	for _, k := range keys.Keys {
		w.ok(c.Admin.DeleteKeyed(ctx, api.KeyedDelete{FleetID: w.fleet, Capability: k.Capability, Key: k.Key, Erase: true}))
	}
	tasks, err := c.Admin.Tasks(ctx, api.TaskFilter{FleetID: w.fleet, Limit: api.MaxPage})
	w.ok(nil, err)
	for _, task := range tasks.Tasks {
		w.ok(c.Admin.Erase(ctx, task.TaskID, ""))
	}
	if left := readStore(c).kindsWith(w.secret); len(left) > 0 {
		t.Errorf("the erasure has left text in %v", left)
	}
}

func checkRetention(c *nodetest.Cluster) {
	t := c.T()
	w := newTenant(c, "tenant").create(fleetExamples)
	w.finishTasks()
	w.configure(`"kind":"retention","tasks_ms":60000,"keys_ms":120000`)
	before := readStore(c)
	c.Advance(10 * time.Minute)
	after := readStore(c)
	for row := range before {
		_, kept := after[row]
		switch rule := row.kind().Retention; {
		case row.isCounter(), rule == ledger.RetainInUse, rule == ledger.RetainNewest:
		case kept != (rule == ledger.RetainForever):
			t.Errorf("%v has the retention rule %q, but is kept: %t", row, rule, kept)
		}
	}
}

func checkQuota(c *nodetest.Cluster) {
	w := newTenant(c, "tenant")
	for _, x := range fleetExamples {
		before := w.storedBytes()
		w.create([]storedExample{x})
		for kind := range strings.FieldsSeq(x.kinds) {
			if shard.StoredKindNamed(kind).Quota == ledger.QuotaStoredBytes && w.storedBytes() <= before {
				c.T().Errorf("%s does not count as stored bytes", kind)
			}
		}
	}
	var held int64
	for row, value := range readStore(c) {
		if row.kind().Quota == ledger.QuotaStoredBytes {
			held += int64(bytes.Count(value, []byte(w.secret)) * len(w.secret))
		}
	}
	if counted := w.storedBytes(); counted < held {
		c.T().Errorf("the quota counts %d bytes, but the rows hold %d bytes of the fleet's text", counted, held)
	}
}

func checkBackup(c *nodetest.Cluster) {
	newTenant(c, "tenant").create(fleetExamples)
	before := readStore(c)
	c.Restore(node.RestoreConfig{Backup: c.Backup()})
	after := readStore(c)
	for row := range before {
		if _, kept := after[row]; !kept && row.kind().Backup == ledger.BackupRestores {
			c.T().Errorf("the restore has lost %v", row)
		}
	}
}
