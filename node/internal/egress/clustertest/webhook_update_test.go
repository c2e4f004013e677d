//go:build integration

package clustertest_test

import (
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestUpdateKeepsOmittedFilters(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		url, _ := c.Mock(http.NotFoundHandler())
		put := func(in api.NewWebhook) api.Webhook {
			t.Helper()
			in.Name, in.URL, in.Secret, in.By = "w", url, strings.Repeat("s", 16), "ann"
			v, err := c.Admin.PutWebhook(t.Context(), in)
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
		want := put(api.NewWebhook{Events: []string{"fail"}, States: []string{"failed"}, FleetID: "prod", Action: "deploy", Target: "web", AgentID: "a"})
		got := put(api.NewWebhook{})
		if want.CreatedAt = got.CreatedAt; !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if got := put(api.NewWebhook{Replace: true}); got.FleetID+got.Action+got.Target+got.AgentID != "" || got.Events != nil || got.States != nil {
			t.Errorf("replace kept filters: %+v", got)
		}
	})
}
