package control

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/ledger/task"
)

type controlScript struct {
	ledgertest.Script
	control *Control
}

func (s *controlScript) controlCommand(t *testing.T, name string) shard.Command {
	agent := s.Text("agent", "")
	node := shard.Node{RaftID: uint64(s.Num("raft", 0)), NodeID: s.Text("node", ""), PeerAddr: s.Text("peer", ""), APIAddr: s.Text("api", ""),
		GossipAddr: s.Text("gossip", ""), Version: s.Text("version", "")}
	switch name {
	case "cluster-init":
		c := &ClusterInit{ClusterID: [16]byte{15: byte(s.Num("cluster", 1))}, Name: s.Text("name", ""), Shards: uint32(s.Num("shards", 0))}
		for _, m := range s.List("members") {
			raft, id, _ := strings.Cut(m, ":")
			c.Members = append(c.Members, shard.Node{RaftID: must(strconv.ParseUint(raft, 10, 64)), NodeID: id})
		}
		return c
	case "node-up":
		return (*NodeUp)(&node)
	case "format":
		return &shard.Format{Version: uint8(s.Num("version", shard.Format2))}
	case "clock-step":
		return &shard.ClockStep{ToMillis: s.Num("to", 0)}
	case "node-key":
		return &NodeKey{RaftID: node.RaftID, Key: s.Text("key", "")}
	case "node-remove":
		return &NodeRemove{RaftID: node.RaftID, By: s.Text("by", "")}
	case "placement-init", "admit", "uninvite", "join", "node-state", "retire":
		return s.memberCommand(name, node)
	case "register":
		c := &AgentRegister{ID: agent, MaxTasks: uint32(s.Num("max", 0)), Manifest: []byte(s.Text("manifest", `{"agent_id":"`+agent+`"}`))}
		for _, can := range s.List("can") {
			action, target, _ := strings.Cut(can, ":")
			c.Capabilities = append(c.Capabilities, CapabilitySpec{Action: action, Target: target, ConfidenceMillis: uint32(s.Num("confidence", 500))})
		}
		return c
	case "state":
		return &AgentState{ID: agent, State: AgentStatus(s.Num("state", 0)), Reason: s.Text("reason", ""), Incarnation: uint64(s.Num("incarnation", 0))}
	case "deregister":
		return &AgentDeregister{ID: agent}
	case "pack-put":
		return &PackPut{Name: s.Text("pack", ""), Text: []byte(s.Text("text", "rules")), By: s.Text("by", "")}
	case "pack-remove":
		return &PackRemove{Name: s.Text("pack", ""), By: s.Text("by", "")}
	case "bind":
		return &FleetBind{Fleet: s.Text("fleet", ""), Packs: s.List("packs"), By: s.Text("by", "")}
	case "token-put":
		return &TokenPut{Hash: [32]byte{byte(s.Num("hash", 0))}, Name: s.Text("name", ""), Roles: s.List("roles"), Fleet: s.Text("fleet", ""), Agents: s.List("agents"), EndMillis: s.Num("end", 0), By: s.Text("by", "")}
	case "token-remove":
		return &TokenRemove{Hash: [32]byte{byte(s.Num("hash", 0))}, By: s.Text("by", "")}
	case "rekey":
		return &RekeyBegin{From: s.Text("from", ""), To: s.Text("to", ""), By: s.Text("by", "")}
	case "rekey-step":
		return &RekeyStep{To: s.Text("to", ""), Stage: RekeyStage(s.Num("stage", 0))}
	case "identity":
		return &IdentityPut{Agent: agent, Key: [32]byte{byte(s.Num("key", 0))}, By: s.Text("by", "")}
	case "identity-rotate":
		return &IdentityRotate{Agent: agent, Old: [32]byte{byte(s.Num("old", 0))}, Key: [32]byte{byte(s.Num("key", 0))}, By: s.Text("by", "")}
	case "identity-state":
		return &IdentityState{Agent: agent, Status: IdentityStatus(s.Num("status", 0)), Reason: s.Text("reason", ""), By: s.Text("by", "")}
	case "permit":
		return &AgentPermit{Agent: agent, Remove: s.Args["remove"] != "", Capabilities: s.List("can"), By: s.Text("by", "")}
	case "opinion":
		return &AgentOpinion{About: agent, From: s.Text("from", ""), Rating: uint32(s.Num("rating", 0)), Claims: []byte(s.Text("claims", "")), By: s.Text("by", "")}
	case "retention":
		return &FleetRetention{Fleet: s.Text("fleet", ""), Remove: s.Args["remove"] != "", TaskMillis: s.Num("tasks", 0), KeyMillis: s.Num("keys", 0), By: s.Text("by", ""),
			ExtensionMillis: s.Num("extension", 0)}
	case "autonomy":
		return &FleetAutonomy{Fleet: s.Text("fleet", ""), Remove: s.Args["remove"] != "", Score: uint32(s.Num("score", 0)), By: s.Text("by", "")}
	case "records":
		return &FleetRecords{Fleet: s.Text("fleet", ""), Remove: s.Args["remove"] != "", Millis: s.Num("live", 0), Drop: s.Args["drop"] != "", By: s.Text("by", "")}
	case "submit": // not a control shard command
		return &task.Due{}
	}
	return s.certificateCommand(name, agent)
}

func (s *controlScript) runControl(t *testing.T, cmd string) string {
	var b strings.Builder
	if c := s.controlCommand(t, cmd); c != nil {
		s.Index++
		o, events := s.control.Apply(shard.At{Index: s.Index, TimeMillis: s.Now}, c.Append(nil), nil)
		b.WriteString(ledgertest.FormatOutcome(o, shard.TaskID.String) + s.Records(shard.TaskID.String))
		for _, e := range events {
			fmt.Fprintf(&b, "event %s %s -> %s at %d: %s\n", e.ID, ledgertest.OrNone(e.From.String()), e.State, e.Index, e.Reason)
		}
		return b.String()
	}
	switch cmd {
	case "checkpoint":
		puts, deletes, meta := s.control.Freeze()
		if err := ledgertest.UniqueKeys(puts, deletes); err != nil {
			t.Fatal(err)
		}
		s.Cold.Write(puts, deletes)
		s.control.Thaw()
		s.Meta = meta
		for _, kv := range puts {
			fmt.Fprintf(&b, "put %q\n", kv.Key)
		}
		for _, k := range deletes {
			fmt.Fprintf(&b, "delete %q\n", k)
		}
	case "restart":
		before, head := s.control.Digest(), s.control.Head()
		again := NewControl(s.Cold, s.Journal.Append)
		if err := again.Restore(s.Meta); err != nil {
			t.Fatal(err)
		}
		if again.Digest() != before || again.Head() != head || again.NowMillis() != s.control.NowMillis() {
			t.Fatal("the restored state differs")
		}
		s.control = again
	default:
		if !s.showControl(&b, cmd) {
			t.Fatalf("no directive %q", cmd)
		}
	}
	return b.String()
}

// showControl prints the state section named cmd. It returns false if there is no such section.
func (s *controlScript) showControl(b *strings.Builder, cmd string) bool {
	switch cmd {
	case "cluster":
		fmt.Fprintf(b, "%+v\n", s.control.Cluster())
	case "nodes":
		for _, n := range s.control.Nodes() {
			fmt.Fprintf(b, "%d %s peer=%s api=%s gossip=%s version=%s\n", n.RaftID, n.NodeID, n.PeerAddr, n.APIAddr, n.GossipAddr, n.Version)
		}
		fmt.Fprintf(b, "removed: %v\n", s.control.Removed())
	case "members":
		s.printMembers(b)
	case "packs":
		for _, p := range s.control.Packs() {
			fmt.Fprintf(b, "%s %d bytes by %s at %d\n", p.Name, len(p.Text), p.By, p.Millis)
		}
		for _, x := range s.control.Bindings() {
			fmt.Fprintf(b, "%s bound to %v\n", x.Fleet, x.Packs)
		}
	case "rekeys":
		for _, k := range s.control.Rekeys() {
			fmt.Fprintf(b, "%s -> %s stage %d since %d\n", k.From, k.To, k.Stage, k.Millis)
		}
	case "identities":
		for _, x := range s.control.Identities() {
			fmt.Fprintf(b, "%s %s key %d, old %d until %d, %q by %s\n", x.Agent, x.Status, x.Key[0], x.Old[0], x.OldUntilMillis, x.Reason, x.By)
		}
	case "tokens":
		s.tokens(b)
	case "retentions", "record-retentions":
		s.retentions(b)
	case "certificates":
		s.certificates(b)
	case "agents":
		for _, a := range s.control.Agents() {
			fmt.Fprintf(b, "%s %s\n", a.ID, a.State)
		}
	case "agent":
		a, ok := s.control.Agent(s.Args["agent"])
		fmt.Fprintf(b, "found=%v %s manifest=%s can=%v max=%d reason=%q incarnation=%d registered=%d updated=%d\n", ok, a.State, a.Manifest, a.Capabilities,
			a.MaxTasks, a.Reason, a.Incarnation, a.RegisteredMillis, a.UpdatedMillis)
	default:
		return s.showCollaboration(b, cmd)
	}
	return true
}

func (s *controlScript) tokens(b *strings.Builder) {
	for _, t := range s.control.Tokens() {
		fmt.Fprintf(b, "%s end=%d by %s at %d\n", t.detail(), t.EndMillis, t.By, t.Millis)
	}
}

// retentions prints the task and record retention policies.
func (s *controlScript) retentions(b *strings.Builder) {
	for _, p := range s.control.Retentions() {
		fmt.Fprintf(b, "%s tasks=%d keys=%d by %s at %d\n", p.Fleet, p.TaskMillis, p.KeyMillis, p.By, p.SetMillis)
	}
	for _, p := range s.control.Autonomies() {
		fmt.Fprintf(b, "%s autonomy from %d by %s at %d\n", p.Fleet, p.Score, p.By, p.SetMillis)
	}
	for _, p := range s.control.RecordRetentions() {
		fmt.Fprintf(b, "%s records=%d drop=%v by %s at %d\n", p.Fleet, p.Millis, p.Drop, p.By, p.SetMillis)
	}
}

// TestControlScripts runs the golden scripts of the control shard.
func TestControlScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/control", func(t *testing.T, path string) {
		s := &controlScript{Script: ledgertest.NewScript()}
		s.control = NewControl(s.Cold, s.Journal.Append)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.Parse(d)
			return ledgertest.Shorten(s.runControl(t, d.Cmd))
		})
		ledgertest.CheckChain(t, shard.ControlShard, s.Journal.Records, s.control.Head())
	})
}
