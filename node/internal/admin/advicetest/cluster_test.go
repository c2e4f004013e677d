//go:build e2e

package advicetest_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var clusterCases = []adviceCase{
	{"growth from one node", single, growthFromOneNode},
	{"lost node", nodetest.Options{}, lostNode},
	{"five replicas", nodetest.Options{Nodes: 5}, fiveReplicas},
	{"held format", nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.FormatNow }, Config: func(c *node.Config) { c.HoldFormat = ledger.Format4 }}, heldFormat},
	{"stalled growth", nodetest.Options{}, stalledGrowth},
	{"unfinished drain", nodetest.Options{Nodes: 5}, unfinishedDrain},
	{"archive", single, archive},
	{"backups", single, backups},
	{"auto-approval", nodetest.Options{Config: func(c *node.Config) { c.AutoApprove = []string{"run:" + c.NodeID} }}, autoApproval},
}

// addNode follows the advice to add a node, and starts that node.
func (o *operator) addNode(placeholder string) {
	o.t.Helper()
	o.follow("node add", placeholder, fmt.Sprint("n", len(o.Nodes)+1))
	o.AwaitMembership(o.StartNode(), "member")
}

func growthFromOneNode(o *operator) {
	o.warned("placement")
	o.addNode("ID")
	o.warned("placement")
	o.addNode("ID")
	o.cured("placement")
	o.cured("tolerance")
}

func lostNode(o *operator) {
	o.Nodes[2].Kill()
	o.Leader(0)
	o.warned("placement")
	o.follow("node remove", "ID", "n3")
	o.addNode("NEW")
	o.cured("placement")
	o.cured("peers")
	o.cured("tolerance")
}

func fiveReplicas(o *operator) {
	o.run("quorate cluster replication 3")
	o.AwaitPlacement()
	o.doctor("tolerance")
	o.follow("cluster replication")
	o.Eventually("two spare nodes", func() error {
		if r := must(o.Admin.Cluster(o.ctx))(o.t).Replication; r.Survives != 2 {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	for _, cure := range []func(){func() { o.addNode("ID") }, func() { o.follow("cluster replication") }} {
		o.AwaitPlacement()
		last := o.Nodes[len(o.Nodes)-1]
		last.Kill()
		o.Leader(0)
		o.run("quorate node remove " + last.ID)
		o.warned("tolerance")
		cure()
		o.cured("tolerance")
	}
}

func stalledGrowth(o *operator) {
	n := o.Nodes[0]
	for range 3 {
		o.AddNode()
	}
	o.AddNode().Kill()
	o.warned("growth")
	o.follow("node remove", "ID", "n7")
	o.cured("growth")
	o.Eventually("new shards", func() error {
		if status := must(n.Cluster(o.ctx))(o.t); len(status.Shards) == 2 {
			return fmt.Errorf("%+v", status.Growth)
		}
		return nil
	})
}

// A drain blocks other changes even after its replicas have moved.
func unfinishedDrain(o *operator) {
	o.run("quorate cluster replication 3")
	o.run("quorate node drain n5")
	o.AwaitPlacement()
	blocked := func(id, remedy string) {
		out, _ := o.shell.run(o.Cluster, "quorate node drain "+id, nil)
		printed{o.t, out}.shows(remedy)
	}
	blocked("n4", "quorate node promote ID")
	o.run("quorate node promote n5")
	o.run("quorate node drain n4")
	blocked("n5", "quorate node remove ID")
	o.run("quorate node remove n4")
	o.AwaitMembership(o.Nodes[3], "removed")
	o.run("quorate node drain n5")
}

func heldFormat(o *operator) {
	o.warned("format")
	o.follow("cluster format")
	o.cured("format")
}

func archive(o *operator) {
	n := o.Nodes[0]
	dir := n.Router().Cfg.ArchiveDir
	o.ok(nil, must(n.FS.Create(dir, ""))(o.t).Close()) // a file takes the directory's place
	o.start(job).complete("1")
	o.doctor("archive")
	o.follow("ledger retention", "DURATION", "1m")
	o.Advance(10 * time.Minute)
	o.warned("archive")
	o.ok(nil, n.FS.Remove(dir))
	o.follow("ledger archive")
	o.doctor("archive").shows("are archived")
}

func backups(o *operator) {
	id := o.Submit(job)
	o.doctor("backups")
	o.follow("backup", "FILE", "first.qbk")
	o.doctor("backups").shows("first.qbk")

	for _, read := range []func(){func() { o.warned("pauses") }, func() { o.why(id) }} {
		o.Restore(node.RestoreConfig{Backup: o.shell.dir + "/first.qbk", Paused: true})
		read()
		_, o.advice, _ = strings.Cut(o.advice, "\n") // the first line describes the pause
		o.follow("resume")
		o.completes(id)
	}
}

func autoApproval(o *operator) {
	o.warned("auto-approval")
	o.follow("fleet put", "FLEET", "default", "PATTERN", "run:job")
	if out := o.run("quorate submit run:job --guarantee exactly_once --verify-by ann --key k --json").text; strings.Contains(out, "awaiting_approval") {
		o.t.Errorf("the pattern does not apply: %s", out)
	}
}
