//go:build integration

package clustertest_test

import (
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestStaleResolveFormDoesNotSettleALaterAttempt(t *testing.T) {
	options := nodetest.Options{Nodes: 1, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"pay:*"} }}
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("worker", "pay:*")
		id := c.Submit(api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: "k", Verify: []byte(`{"person":"operator"}`)})
		first := c.Lease("worker")
		resolve := func() string {
			form := url.Values{"by": {"operator"}, "as": {"not-done"}, "evidence": {"no charge"}, "epoch": {fmt.Sprint(first.Epoch)}}
			resp, err := c.NewHost().HTTP().PostForm(c.Nodes[0].URL+"/ui/tasks/"+id+"/resolve", form)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			page, err := io.ReadAll(resp.Body)
			if err != nil {
				t.Fatal(err)
			}
			return string(page)
		}
		c.Settle("worker", first, api.Settlement{Verdict: api.VerdictUnknown})
		resolve()
		second := c.Lease("worker")
		c.Settle("worker", second, api.Settlement{Verdict: api.VerdictUnknown})
		page := resolve()
		if state := c.Task(id).State; state != "unknown" {
			t.Errorf("the second attempt is %s", state)
		}
		for _, want := range []string{"operator must verify the outcome", fmt.Sprintf(`name="epoch" value="%d"`, second.Epoch)} {
			if !strings.Contains(page, want) {
				t.Errorf("the page lacks %s", want)
			}
		}
	})
}
