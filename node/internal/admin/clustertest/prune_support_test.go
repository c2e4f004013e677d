//go:build integration

package clustertest_test

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const (
	budget     = 16 << 20
	inputBytes = 64 << 10
)

// small returns options for nodes with a scaled-down disk budget.
func small(nodes int, policy string, more ...func(*node.Config)) nodetest.Options {
	return nodetest.Options{Nodes: nodes, Config: func(c *node.Config) {
		c.DiskBudgetBytes, c.DiskPolicy, c.AutoApprove = budget, policy, []string{"*"}
		for _, change := range more {
			change(c)
		}
	}}
}

// randomInput returns a JSON string that does not compress.
func randomInput(size int) json.RawMessage {
	b := make([]byte, size*3/4+8)
	for i := 0; i+8 <= len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], rand.Uint64())
	}
	return json.RawMessage(`"` + base64.StdEncoding.EncodeToString(b)[:size-2] + `"`)
}

// submit submits count tasks and returns the IDs of those before the first rejection, and its code.
func submit(t *testing.T, n *nodetest.Node, fleet string, count, size int) (ids []string, code string) {
	t.Helper()
	specs := make([]api.TaskSpec, count)
	for i := range specs {
		specs[i] = api.TaskSpec{FleetID: fleet, Action: "build", Target: fleet, Input: randomInput(size), IdempotencyKey: fmt.Sprint(rand.Uint64())}
	}
	verdicts, err := n.Submit(t.Context(), specs, "test")
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range verdicts {
		if v.Error != nil {
			return ids, v.Error.Code
		}
		ids = append(ids, v.TaskID)
	}
	return ids, ""
}

func finish(t *testing.T, n *nodetest.Node, ids []string) {
	t.Helper()
	for _, id := range ids {
		if err := nodetest.RetryUnknown(func() error { return nodetest.Err(n.Cancel(t.Context(), id, "test", "done")) }); err != nil {
			t.Fatal(err)
		}
	}
}

func usedBytes(t *testing.T, n *nodetest.Node) (sum int64) {
	t.Helper()
	if err := (files.FS{FS: n.FS}).Walk(nodetest.DataDir, func(_ string, size int64) { sum += size }); err != nil {
		t.Fatal(err)
	}
	return sum
}

// diskCheck returns one of the doctor's checks.
func diskCheck(t *testing.T, n *nodetest.Node, name string) api.DoctorCheck {
	t.Helper()
	d, err := n.Doctor(t.Context())
	for _, c := range d.Checks {
		if c.Name == name {
			return c
		}
	}
	t.Fatal(errors.Join(errors.New("doctor has no check "+name), err))
	return api.DoctorCheck{}
}

func payment(key string) api.ActionRequest {
	return api.ActionRequest{AgentID: "payer", TaskSpec: api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: key,
		Verify: json.RawMessage(`{"action":"check","target":"bank"}`)}}
}
