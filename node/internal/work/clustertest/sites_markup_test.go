//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// postRaw sends a body as it is. The Go client would escape its markup.
func postRaw(t *testing.T, c *nodetest.Cluster, path, body string, out any) {
	t.Helper()
	token := ""
	if c.Key() != nil {
		token = c.Token(api.NewToken{Name: fmt.Sprint("raw-", len(body)), Roles: []string{api.RoleAdmin}})
	}
	response, err := c.HTTP(token).Post(c.URLs()[0]+path, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(out); err != nil || response.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("POST %s: status %d, %v, %.300s", path, response.StatusCode, err, fmt.Sprint(out))
	}
}

// Each payload is within the limit, but would exceed it with HTML escapes.
func TestLinkDoesNotEnlargeMarkup(t *testing.T) {
	eachLimitedWay(t, false, func(t *testing.T, x *limitedLink) { crossMarkup(t, x.way) })
	eachLimitedWay(t, true, func(t *testing.T, x *limitedLink) { crossMarkup(t, x.way) })
}

func crossMarkup(t *testing.T, w way) {
	for _, tags := range []int{10, 30_000} {
		markup := `"` + strings.Repeat("<b>&</b>", tags) + `"`
		var submitted, settled map[string]any
		postRaw(t, w.origin, "/v1/tasks", fmt.Sprintf(`{"fleet_id":%q,"action":%q,"target":"it","input":%s}`, w.fleet, w.plain, markup), &submitted)
		id := fmt.Sprint(submitted["task_id"])
		lease := w.work(w.plain)
		if !text.Same(lease.Input, []byte(markup)) {
			t.Errorf("%d tags: the copy has the input %.80s", tags, lease.Input)
		}
		postRaw(t, w.receiver, "/v1/tasks/"+lease.TaskID+"/complete", fmt.Sprintf(`{"agent_id":"clerk","epoch":%d,"result":%s}`, lease.Epoch, markup), &settled)
		if result := w.origin.AwaitState(id, "completed").Result; !text.Same(result, []byte(markup)) {
			t.Errorf("%d tags: the original has the result %.80s", tags, result)
		}
	}
}
