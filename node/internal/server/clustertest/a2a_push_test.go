//go:build integration

package clustertest_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// An A2A client receives push notifications for its task.
func TestPushNotifications(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		e := c.NewReceiver()
		bots, _ := c.Nodes[0].ClientAs(api.NewToken{Name: "bots", Roles: []string{api.RoleAgent}})
		_, theirs := c.Nodes[0].ClientAs(api.NewToken{Name: "partner", Roles: []string{api.RoleSubmitter}})
		p := newA2ACaller(c, 0, theirs.Token)
		config := `"url":"` + e.URL + `/hook","token":"mine","authentication":{"scheme":"Bearer","credentials":"theirs"}`
		send := `{"message":{"messageId":"m1",` + reviewMessage + `},"configuration":{"returnImmediately":true,"taskPushNotificationConfig":{` + config + `}}}`
		if x := p.call("SendMessage", send); x.At("error.data.0.metadata.code") != "host_not_listed" {
			t.Fatalf("%v", x)
		}
		if x := p.call("ListTasks", `{}`); x.At("totalSize") != "0" {
			t.Errorf("a refused message made a task: %v", x)
		}
		if _, err := c.Nodes[0].AllowHost(t.Context(), e.Host.IP(), "ann"); err != nil {
			t.Fatal(err)
		}
		id := p.call("SendMessage", send).At("task.id")
		one := `{"taskId":"` + id + `","id":"default"}`
		if x := p.call("GetTaskPushNotificationConfig", one); id == "" || x.At("url") != e.URL+"/hook" || x.At("authentication.credentials") != "" {
			t.Errorf("%v", x)
		}
		second := p.call("CreateTaskPushNotificationConfig", `{"taskId":"`+id+`","id":"second",`+config+`}`)
		if x := p.call("ListTaskPushNotificationConfigs", `{"taskId":"`+id+`"}`); second.At("id") != "second" || x.At("configs.1.id") != "second" {
			t.Errorf("%v %v", second, x)
		}
		for range 2 {
			if x := p.call("DeleteTaskPushNotificationConfig", `{"taskId":"`+id+`","id":"second"}`); x.At("error.code") != "" {
				t.Errorf("%v", x)
			}
		}
		c.Nodes[0].MustRegister("bot", "review:backend")
		got, err := bots.Lease(t.Context(), api.LeaseRequest{AgentID: "bot", WaitSeconds: 60})
		if err != nil || len(got.Tasks) != 1 {
			t.Fatal(got, err)
		}
		heard := func(state string) {
			c.Eventually(state, func() error {
				got := e.Deliveries()
				i := slices.IndexFunc(got, func(o nodetest.Delivery) bool { return o.At("task.status.state") == state })
				if i < 0 || got[i].Header.Get("X-A2A-Notification-Token") != "mine" || got[i].Header.Get("Authorization") != "Bearer theirs" {
					return fmt.Errorf("%v", got)
				}
				return nil
			})
		}
		heard("TASK_STATE_WORKING")
		if v := c.Nodes[0].MustSettle("bot", got.Tasks[0], "complete"); v.Error != nil {
			t.Fatal(v.Error)
		}
		heard("TASK_STATE_COMPLETED")
		c.Eventually("the push configuration to be deleted", func() error {
			if x := p.call("GetTaskPushNotificationConfig", one); x.At("error.code") != "-32001" {
				return fmt.Errorf("%v", x)
			}
			return nil
		})
	})
}
