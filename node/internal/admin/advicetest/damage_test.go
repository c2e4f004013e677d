//go:build e2e

package advicetest_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var damageCases = []adviceCase{
	{"damaged member", nodetest.Options{}, damagedMember},
	{"damaged single node", single, damagedSingleNode},
	{"diverged history", nodetest.Options{}, divergedHistory},
	{"lost log tail", nodetest.Options{}, lostLogTail},
	{"slow verification", nodetest.Options{Nodes: 1, DiskFaults: true}, slowVerification},
}

const (
	journal     = nodetest.DataDir + "/journal/0001.qj"
	frameHeader = 8 // a record's length and checksum
)

func (o *operator) readOf(n *nodetest.Node, path string) []byte {
	f := must(n.FS.Open(path))(o.t)
	defer f.Close()
	return must(io.ReadAll(f))(o.t)
}

// damageJournal damages the first node's audit log, and reads the advice.
func (o *operator) damageJournal() {
	o.Advance(time.Minute)
	o.Nodes[0].FlipBit(journal, frameHeader+2)
	o.doctor("audit ledger").shows("fail")
}

// restore completes and runs a restore command, and starts the first node alone with the result.
func (o *operator) restore(command string) {
	o.t.Helper()
	for _, n := range o.Nodes {
		n.Stop()
	}
	n, dir := o.Nodes[0], filepath.Join(o.t.TempDir(), "new")
	o.run(fmt.Sprintf("%s --data-dir %s --member n1=%s:%d", command, dir, n.Host.IP(), api.PeerPort))
	n.FS = vfs.NewMem()
	o.ok(vfs.Clone(vfs.Default, n.FS, dir, nodetest.DataDir))
	n.Restart()
	o.AwaitReady()
}

func damagedMember(o *operator) {
	id, n := o.Submit(job), o.Nodes[0]
	o.damageJournal()
	n.Kill()
	o.Leader(0)
	o.follow("node remove")
	o.AwaitMembership(n, "removed")
	o.run(o.command("node add") + " n1 --reuse-id")
	n.FS = vfs.NewMem()
	n.Restart()
	o.AwaitMembership(n, "member")
	o.AwaitPlacement()
	o.cured("audit ledger")
	o.completes(id)
}

func damagedSingleNode(o *operator) {
	id, backup := o.Submit(job), o.Backup()
	o.damageJournal()
	o.restore(o.command("restore") + " " + backup)
	o.cured("audit ledger")
	o.damageJournal()
	o.Nodes[0].Stop()
	o.restore(o.command("restore --from-survivor", "DIR", o.Nodes[0].Export()))
	o.cured("audit ledger")
	o.completes(id)
}

func divergedHistory(o *operator) {
	id, odd := o.Submit(job), o.Nodes[2]
	o.Advance(time.Minute)
	odd.Stop()
	content := o.readOf(odd, journal)
	record := content[frameHeader:][:binary.LittleEndian.Uint32(content)]
	record[len(record)-1] ^= 1
	binary.LittleEndian.PutUint32(content[4:], crc32.Checksum(record, crc32.MakeTable(crc32.Castagnoli)))
	f := must(odd.FS.Create(journal, ""))(o.t)
	o.ok(f.Write(content))
	o.ok(nil, f.Close())
	for _, hashes := range odd.Files("audit/0001.*") {
		o.ok(nil, odd.FS.Remove(hashes))
	}
	odd.Restart()
	o.warned("histories")
	o.Nodes[0].Stop()
	o.restore(o.command("restore --from-survivor") + " " + o.Nodes[0].Export())
	o.cured("histories")
	o.completes(id)
}

// One node is lost, and another has lost the end of its log, so there is no leader.
func lostLogTail(o *operator) {
	n := o.Nodes[0]
	log := slices.Max(n.Files("*/*.wal"))
	end := func() int { return len(bytes.TrimRight(o.readOf(n, log), "\x00")) }
	beforeTask := end()
	id := o.Submit(job)
	o.Advance(3 * time.Second) // until the node has recorded how far its log reaches
	for _, each := range o.Nodes {
		each.Kill()
	}
	// The task's record need not be the last, so all later ones are lost too.
	file := must(n.FS.OpenReadWrite(log, ""))(o.t)
	o.ok(file.WriteAt(make([]byte, end()-beforeTask), int64(beforeTask)))
	o.ok(nil, file.Close())
	n.Restart()
	o.Nodes[1].Restart()
	o.warned("placement")
	printed{o.t, o.advice}.shows("accept-lost-entries")
	o.ok(nil, must(n.FS.Create(nodetest.DataDir+"/accept-lost-entries", ""))(o.t).Close())
	n.Restart()
	o.AwaitReady()
	o.run(o.command("node remove") + " n3")
	o.run(o.command("node add") + " n4")
	o.AwaitMembership(o.StartNode(), "member")
	o.cured("placement")
	o.completes(id)
}

func slowVerification(o *operator) {
	o.Submit(job)
	o.Advance(time.Minute + 333*time.Millisecond) // between ticks, so that the doctor's read is the next one
	var delayed atomic.Bool
	o.Nodes[0].InjectErrors(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && filepath.Ext(op.Path) == ".qj" && !delayed.Swap(true) {
			o.Advance(2100 * time.Millisecond) // more than the doctor allows
		}
		return nil
	})
	o.doctor("audit ledger")
	o.follow("ledger verify")
}
