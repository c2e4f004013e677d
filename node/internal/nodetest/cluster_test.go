//go:build integration

package nodetest_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var buildTask = api.TaskSpec{Action: "build", Target: "go"}

func TestNodesReachMockServers(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		called := make(chan struct{}, 1)
		url, _ := c.Mock(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { called <- struct{}{} }))
		if _, err := c.Admin.PutWebhook(t.Context(), api.NewWebhook{Name: "mock", URL: url, Events: []string{"submit"}}); err != nil {
			t.Fatal(err)
		}
		c.Submit(buildTask)
		select {
		case <-called:
		case <-time.After(time.Minute):
			t.Fatal("the webhook was not called")
		}
	})
}
