//go:build integration

package clustertest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestFleetAdminManagesOnlyItsOwnWebhooks(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, web := t.Context(), c.ClientIn("web", "root", api.RoleAdmin)
		url, _ := c.Mock(http.NotFoundHandler())
		hook := func(name string) api.NewWebhook {
			return api.NewWebhook{Name: name, URL: url, FleetID: "web", Events: []string{"erase"}}
		}
		audit := hook("audit")
		c.ExpectCode("", nodetest.Err(c.Admin.PutWebhook(ctx, audit)))
		c.ExpectCode("managed_by_cluster", nodetest.Err(web.PutWebhook(ctx, audit)))
		c.ExpectCode("managed_by_cluster", nodetest.Err(web.TestWebhook(ctx, "audit")))
		c.ExpectCode("managed_by_cluster", web.RemoveWebhook(ctx, "audit"))
		audit.FleetManaged = true
		c.ExpectCode("", nodetest.Err(c.Admin.PutWebhook(ctx, audit)))
		c.ExpectCode("", web.RemoveWebhook(ctx, "audit"))

		for i := range ledger.MaxFleetManaged {
			c.ExpectCode("", nodetest.Err(web.PutWebhook(ctx, hook(fmt.Sprint("w", i)))))
		}
		if _, err := web.PutWebhook(ctx, hook("more")); !strings.Contains(fmt.Sprint(err), "limit of 32") {
			t.Errorf("above the limit: %v", err)
		}
		c.ExpectCode("", nodetest.Err(c.ClientIn("pay", "root", api.RoleAdmin).PutWebhook(ctx, api.NewWebhook{Name: "more", URL: url, Events: []string{"erase"}})))
	})
}

func TestPushEndsWithItsToken(t *testing.T) {
	for name, end := range map[string]func(*nodetest.Cluster, api.Token) error{
		"revoked": func(c *nodetest.Cluster, token api.Token) error {
			return c.Admin.RevokeToken(c.T().Context(), token.ID)
		},
		"expired": func(c *nodetest.Cluster, _ api.Token) error { c.Advance(30 * time.Second); return nil },
		"closed": func(c *nodetest.Cluster, _ api.Token) error {
			return nodetest.Err(c.Admin.PutFleet(c.T().Context(), api.Fleet{FleetID: "pay", Closed: true}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
				ctx, receiver := t.Context(), c.NewReceiver()
				c.ExpectCode("", nodetest.Err(c.Admin.AllowHost(ctx, receiver.Host.IP())))
				_, token := c.Nodes[0].ClientAs(api.NewToken{Name: "partner", Roles: []string{api.RoleAgent}, TTLSeconds: 30})
				task := c.Submit(api.TaskSpec{Action: "build", Target: "go", FleetID: "pay"})
				for id, token := range map[string]string{"ends": token.Token, "stays": c.AdminToken} {
					body := fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"CreateTaskPushNotificationConfig","params":{"taskId":%q,"id":%q,"token":%[2]q,"url":%q}}`, task, id, receiver.URL)
					if _, response := c.Nodes[0].Fetch("POST", "/a2a", token, body, "A2A-Version", "1.0", "Content-Type", "application/json"); !strings.Contains(response, `"result"`) {
						t.Fatal(response)
					}
				}
				await := func(want int) {
					c.Eventually("the notifications", func() error {
						if got := receiver.Deliveries(); len(got) != want {
							return fmt.Errorf("got %v", got)
						}
						return nil
					})
				}
				await(2)
				c.ExpectCode("", end(c, token))
				if list, err := c.Leader(0).Pushes(ctx, task); err != nil || len(list) != 1 || list[0].ID != "stays" {
					t.Errorf("%+v, %v", list, err)
				}
				c.ExpectCode("", nodetest.Err(c.Admin.Cancel(ctx, task, "")))
				c.Eventually("both subscriptions to be deleted", func() (err error) {
					c.Leader(0).Router().Control.View(func(x *ledger.Control) {
						if n := len(x.Outlets()); n != 1 { // the allowlist entry
							err = fmt.Errorf("%d destinations", n)
						}
					})
					return err
				})
				if got := receiver.Deliveries(); len(got) != 3 || got[2].Header.Get("X-A2A-Notification-Token") != "stays" {
					t.Errorf("got %v", got)
				}
			})
		})
	}
}
