//go:build integration

package clustertest_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/merkle"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// marker returns text that survives compression, because it shares no substring with other markers.
func marker(place string) string {
	sum := sha256.Sum256([]byte(place))
	return hex.EncodeToString(sum[:12])
}

var markedPlaces = []string{"input", "large", "description", "affinity", "gate", "approval", "checkpoint", "pack", "refusal", "message", "result", "log", "step", "child", "key"}

func markedJSON(place string) json.RawMessage { return fmt.Appendf(nil, `{"text":%q}`, marker(place)) }

func markersIn(b []byte) (places []string) {
	for _, place := range markedPlaces {
		if bytes.Contains(b, []byte(marker(place))) {
			places = append(places, place)
		}
	}
	return places
}

// markedFiles describes the files below dir that contain a marker.
func markedFiles(fs vfs.FS, dir string) (found []string) {
	names, _ := fs.List(dir) // files come and go
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		if info, err := fs.Stat(path); err == nil && info.IsDir() {
			found = append(found, markedFiles(fs, path)...)
		} else if f, err := fs.Open(path); err == nil {
			b, _ := io.ReadAll(f)
			if _ = f.Close(); len(markersIn(b)) > 0 {
				found = append(found, fmt.Sprint(path, markersIn(b)))
			}
		}
	}
	return found
}

func check[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// runMarkedTask finishes a task that has a marker in every place, and returns it with its check task and its child.
func runMarkedTask(t *testing.T, c *nodetest.Cluster) []string {
	ctx, cl := t.Context(), c.Admin
	c.Register("writer", "write:letter")
	c.Register("second", "other:work")
	c.Register("checker", "check:letter")
	c.Register("helper", "find:address")
	id := c.Submit(api.TaskSpec{Action: "write", Target: "letter", Input: markedJSON("input"), Description: marker("description"), Affinity: marker("affinity"),
		Context: fmt.Appendf(nil, `{"a":%s,"b":%s}`, markedJSON("large"), largeJSON(1, 8<<10)), Approval: json.RawMessage(`{"approvers":1}`),
		Gate: fmt.Appendf(nil, `{"expression":"result.text != '%s'","check":{"action":"check","target":"letter"}}`, marker("gate"))})
	check(cl.Approve(ctx, id, api.Judgement{By: "reviewer", Reason: marker("approval")}))(t)
	l := c.Lease("writer")
	check(cl.SaveCheckpoint(ctx, id, api.SaveRequest{AgentID: "writer", Epoch: l.Epoch, Version: 1, State: markedJSON("checkpoint")}))(t)
	check(cl.SaveSteps(ctx, id, api.StepsRequest{AgentID: "writer", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "draft", Value: markedJSON("step")},
		{Name: "address", Task: &api.TaskSpec{Action: "find", Target: "address", Input: markedJSON("child")}}}}))(t)
	check(cl.Signal(ctx, id, api.SignalRequest{Name: "go", Key: marker("key")}))(t)
	child := c.Lease("helper")
	c.Settle("helper", child, api.Settlement{Verdict: "complete", Result: markedJSON("child")})
	h := check(cl.Offer(ctx, api.Offer{TaskID: id, AgentID: "writer", Epoch: l.Epoch, ToPerson: "editor", Key: marker("key"), Context: api.Pack{Description: marker("pack")}}))(t)
	check(cl.RefuseHandoff(ctx, h.HandoffID, api.HandoffReply{Person: "editor", Reason: marker("refusal")}))(t)
	check(cl.SendMessage(ctx, api.Envelope{TaskID: id, Sender: api.Correspondent{AgentID: "writer"}, Recipient: api.Correspondent{AgentID: "second"},
		Message: api.MessageBody{Payload: markedJSON("message")}}))(t)
	c.Advance(checkpointed)
	c.Settle("writer", l, api.Settlement{Verdict: "complete", Result: markedJSON("result")})
	checking := c.Lease("checker")
	check(cl.AppendLog(ctx, checking.TaskID, api.LogPiece{AgentID: "checker", Epoch: checking.Epoch, Text: marker("log"), Last: true}))(t)
	c.Settle("checker", checking, api.Settlement{Verdict: "complete", Result: json.RawMessage(`{"passed":true}`)})
	c.AwaitState(id, "completed")
	c.Advance(checkpointed)
	return []string{id, checking.TaskID, child.TaskID}
}

// markersInAPI returns the markers that a node serves about the tasks.
func markersInAPI(t *testing.T, n *nodetest.Node, ids []string) []string {
	paths := []string{"/v1/tasks", "/v1/audit?limit=1000", "/v1/messages?recipient=second"}
	for _, id := range ids {
		paths = append(paths, "/v1/tasks/"+id, "/v1/tasks/"+id+"/logs", "/v1/tasks/"+id+"/steps", "/v1/audit?task_id="+id)
	}
	var all []byte
	for _, path := range paths {
		status, body := n.Fetch("GET", path, "", "")
		if all = append(all, body...); status != 200 {
			t.Fatalf("%s: %d %s", path, status, body)
		}
	}
	return markersIn(all)
}

func TestErasedTextLeavesEveryFileAndAPI(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	for name, during := range map[string]func(c *nodetest.Cluster, erase func()){
		"running": func(_ *nodetest.Cluster, erase func()) { erase() },
		"killed before the purge": func(c *nodetest.Cluster, erase func()) {
			erase()
			c.Advance(checkpointed)
			for _, n := range c.Nodes {
				n.Kill()
			}
			c.RestartAll()
		},
		"down until it needs a snapshot": func(c *nodetest.Cluster, erase func()) {
			n := c.Nodes[2]
			n.Stop()
			erase()
			c.Advance(time.Minute)
			n.Restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 3, LogRetain: eager}, func(t *testing.T, c *nodetest.Cluster) {
				other := c.Submit(largeTask(7))
				ids := runMarkedTask(t, c)
				if got := markersInAPI(t, c.Nodes[0], ids); len(got) < len(markedPlaces)-1 { // only the receiver gets a handoff context
					t.Fatalf("before the erasure, the API has only %v", got)
				}
				if files := markedFiles(c.Nodes[2].FS, nodetest.DataDir+"/state"); len(files) == 0 {
					t.Fatal("before the erasure, no state table has a marker")
				}
				during(c, func() {
					if err := nodetest.RetryUnknown(func() error { return nodetest.Err(c.Admin.Erase(t.Context(), ids[0], "request 7")) }); err != nil {
						t.Fatal(err)
					}
				})
				c.AwaitReady()
				c.Advance(time.Minute)
				for _, n := range c.Nodes {
					if files, served := markedFiles(n.FS, nodetest.DataDir), markersInAPI(t, n, ids); len(files)+len(served) > 0 {
						t.Errorf("%s has %v and serves %v", n.ID, files, served)
					}
					if _, pending := n.Router().Store.PurgePending(); pending {
						t.Errorf("%s has not finished its purge", n.ID)
					}
				}
				c.RestartAll()
				if !bytes.Equal(c.Task(other).Input, largeTask(7).Input) {
					t.Error("another task lost its input")
				}
				c.VerifyLedgers()
			})
		})
	}
}

func TestEraseWaitsForChildren(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("writer", "write:letter")
		id := c.Submit(api.TaskSpec{Action: "write", Target: "letter", Input: markedJSON("input")})
		l := c.Lease("writer")
		check(c.Admin.SaveSteps(t.Context(), id, api.StepsRequest{AgentID: "writer", Epoch: l.Epoch,
			Steps: []api.StepRequest{{Name: "post", Detached: true, Task: &api.TaskSpec{Action: "post", Target: "letter"}}}}))(t)
		c.Settle("writer", l, api.Settlement{Verdict: "complete"})
		c.ExpectCode("bad_state", nodetest.Err(c.Admin.Erase(t.Context(), id, "request 7")))
		if got := c.Task(id); got.Erased || len(got.Input) == 0 {
			t.Errorf("a rejected erasure changed the task: %+v", got)
		}
	})
}

func TestReasonsOutliveRetentionUntilErased(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		check(c.Admin.SetRetention(ctx, api.Retention{FleetID: "default", TasksMillis: 60_000, KeysMillis: 60_000}))(t)
		id := c.Submit(api.TaskSpec{Action: "write", Target: "letter", Input: markedJSON("input")})
		check(c.Admin.Cancel(ctx, id, marker("refusal")))(t)
		c.Advance(10 * time.Minute)
		c.ExpectCode("task_not_found", nodetest.Err(c.Nodes[0].Task(ctx, id, 0)))
		reason := func() string {
			return check(c.Admin.Audit(ctx, api.AuditFilter{TaskID: id, Verb: ledger.VerbCancel, Shard: -1}))(t).Records[0].Detail
		}
		before := reason()
		check(c.Admin.Erase(ctx, id, "request 7"))(t)
		c.Advance(time.Minute)
		if files := markedFiles(c.Nodes[0].FS, nodetest.DataDir); before != marker("refusal") || reason() != ledger.NoteErased || len(files) > 0 {
			t.Errorf("the reason was %q and is %q; files: %v", before, reason(), files)
		}
	})
}

func TestEraseFindsTheTreeAfterRetention(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for name, laterTasks := range map[string]int{"in the journal's tail": 0, "in the index": 6 * merkle.BlockRecords} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) { eraseDeletedTree(t, c, laterTasks) })
		})
	}
}

func eraseDeletedTree(t *testing.T, c *nodetest.Cluster, laterTasks int) {
	ctx := t.Context()
	check(c.Admin.SetRetention(ctx, api.Retention{FleetID: "default", TasksMillis: 60_000, KeysMillis: 60_000}))(t)
	c.Register("writer", "write:letter")
	letter := func(key, parent string) api.TaskSpec {
		return api.TaskSpec{Action: "write", Target: "letter", IdempotencyKey: key, ParentTaskID: parent}
	}
	cancel := func(id string) string { return check(c.Admin.Cancel(ctx, id, marker("refusal")))(t).TaskID }
	root := c.Submit(letter("root", ""))
	tree, last := []string{cancel(check(c.Admin.Fork(ctx, root, api.ForkRequest{}))(t).TaskID)}, root
	for i := range 3 {
		l := c.Lease("writer")
		last = check(c.Admin.SaveSteps(ctx, last, api.StepsRequest{AgentID: "writer", Epoch: l.Epoch,
			Steps: []api.StepRequest{{Name: "next", Detached: true, Task: new(letter(fmt.Sprint("child", i), ""))}}}))(t).Steps[0].TaskID
		tree = append(tree, cancel(l.TaskID))
	}
	tree = append(tree, cancel(c.Submit(letter(api.CopyKeyPrefix+"1", root))))
	unrelated := cancel(c.Submit(letter("unrelated", root)))
	for i, link := range []struct{ parent, creator string }{{root, root}, {"", root}, {unrelated, root}} {
		s := letter(fmt.Sprint("linked", i), link.parent)
		s.CreatorTaskID = link.creator
		tree = append(tree, cancel(c.Submit(s)))
	}
	foreign := cancel(c.Submit(api.TaskSpec{Action: "write", Target: "letter", FleetID: "other", CreatorTaskID: root}))
	tree = append(tree, cancel(c.Submit(api.TaskSpec{Action: "write", Target: "letter", CreatorTaskID: foreign})))
	for batch := range slices.Chunk(keyed("other", laterTasks), 500) {
		check(c.Nodes[0].Submit(ctx, batch, "alice"))(t)
	}
	c.Advance(10 * time.Minute)
	admin := c.ClientIn("default", "ann", "admin")
	c.ExpectCode("task_not_found", nodetest.Err(c.ClientIn("other", "bob", "admin").Erase(ctx, root, "request 7")))
	c.ExpectCode("bad_state", nodetest.Err(admin.Erase(ctx, root, "request 7")))
	cancel(last)
	c.ExpectCode("fleet_not_yours", nodetest.Err(admin.Erase(ctx, root, "request 7"))) // foreign remains
	for _, id := range append(tree, unrelated) {
		c.ExpectCode("task_not_found", nodetest.Err(c.Admin.Task(ctx, id, 0)))
		reason := check(c.Admin.Audit(ctx, api.AuditFilter{TaskID: id, Verb: ledger.VerbCancel, Shard: -1}))(t).Records[0].Detail
		if (reason == ledger.NoteErased) == (id == unrelated) {
			t.Errorf("task %s of tree %v has the reason %q", id, tree, reason)
		}
	}
	if c.Task(foreign).Erased {
		t.Error("an admin erased a task of another fleet")
	}
	if !c.Task(last).Erased {
		t.Error("the stored descendant was not erased")
	}
	c.VerifyLedgers()
}

func TestFormerScheduleInputLeavesEveryFile(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		put := func(place string) {
			check(c.Admin.PutSchedule(t.Context(), api.Schedule{Name: "letter", Cron: "@every 24h", Task: api.TaskSpec{Action: "write", Target: "letter", Input: markedJSON(place)}}))(t)
		}
		expect := func(want string) {
			t.Helper()
			c.Advance(2 * time.Minute)
			for _, n := range c.Nodes {
				files := fmt.Sprint(markedFiles(n.FS, nodetest.DataDir))
				if strings.Contains(files, "input") != (want == "input") || strings.Contains(files, "large") != (want == "large") {
					t.Errorf("%s has %s, want %q", n.ID, files, want)
				}
			}
		}
		put("input")
		expect("input")
		put("large")
		expect("large")
		c.ExpectCode("", c.Admin.RemoveSchedule(t.Context(), "default", "letter"))
		expect("")
	})
}

const subjectPack = `
pack: subjects
version: 1.0.0
title: Requests name their subject
regulation: GDPR
data_classes: [personal]
rules:
  - id: named
    trigger: {verbs: ["export:*"]}
    validations: [{field: input.subject, type: string}, {field: input.basis, in: [consent]}]
    message: name the subject
`

func TestRecordsHoldNoGuessableDigest(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		check(c.Admin.PutPack(ctx, subjectPack, "operator"))(t)
		check(c.Admin.BindFleet(ctx, "default", []string{"subjects@1.0.0"}, "operator"))(t)
		c.Register("exporter", "export:crm")
		const subject, input = `"customer-48213"`, `{"subject":"customer-48213","basis":"consent"}`
		spec := api.TaskSpec{Action: "export", Target: "crm", Input: json.RawMessage(input), IdempotencyKey: "request-7", Compliance: json.RawMessage(`{"data_classification":"personal"}`)}
		id := c.Submit(spec)
		c.Settle("exporter", c.Lease("exporter"), api.Settlement{Verdict: "fail", Error: "customer-48213"})
		l := c.Lease("exporter")
		check(c.Admin.SaveSteps(ctx, id, api.StepsRequest{AgentID: "exporter", Epoch: l.Epoch, Steps: []api.StepRequest{{Name: "find", Task: &api.TaskSpec{Action: "find", Target: "customer"}}}}))(t)
		c.Register("finder", "find:customer")
		c.Settle("finder", c.Lease("finder"), api.Settlement{Verdict: "complete", Result: json.RawMessage(subject)})
		c.Settle("exporter", l, api.Settlement{Verdict: "complete", Result: json.RawMessage(subject)})
		task := c.AwaitState(id, "completed")
		digest := func(s string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(s))) }
		_, log := c.Nodes[0].Fetch("GET", "/v1/audit?limit=1000", "", "")
		for _, guess := range []string{digest(subject), digest("customer-48213"), digest(input), task.RequestDigest} {
			if strings.Contains(log, guess) {
				t.Errorf("the records hold the guessable digest %s: %s", guess, regexp.MustCompile(".{0,80}"+guess).FindString(log))
			}
		}
		salted := digest(string(check(hex.DecodeString(task.DigestSalt + digest(subject)))(t)))
		if !strings.Contains(log, salted) || !strings.Contains(log, "input.basis sha256:"+digest(`"consent"`)) {
			t.Errorf("the records do not prove the result and the basis: %s", log)
		}
		if erased := check(c.Admin.Erase(ctx, id, "request 7"))(t); erased.DigestSalt+erased.RequestDigest != "" || c.Submit(spec) != id {
			t.Errorf("the erased task keeps its salt or digest, or its key no longer deduplicates: %+v", erased)
		}
	})
}
