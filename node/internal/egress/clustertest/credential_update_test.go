//go:build integration

package clustertest_test

import (
	"reflect"
	"sync"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestUpdateKeepsOmittedSettings(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		put := func(in api.NewCredential) api.Credential {
			t.Helper()
			in.Name = "k"
			v, err := c.Admin.PutCredential(t.Context(), in)
			if err != nil {
				t.Fatal(err)
			}
			v.Warning = "" // about the short secret
			return v
		}
		required := api.NewCredential{Origin: "https://api.example", Header: "X-Key: @-", Secret: "old", Allow: []string{"GET /a/**"}}
		full := required
		full.FleetID, full.Agents, full.While, full.Prices = "prod", []string{"prod-*-eu*"}, api.WhileRegistered, []string{"*=1/2"}
		want := put(full)
		for _, in := range []api.NewCredential{required, {Secret: "new"}, {FleetID: "test"}} {
			got := put(in)
			if want.PutAt = got.PutAt; in.FleetID != "" {
				want.FleetID = in.FleetID
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
		required.Replace = true
		if got := put(required); got.FleetID != "" || got.Agents != nil || got.Prices != nil || got.While != api.WhileTask {
			t.Errorf("replace kept settings: %+v", got)
		}
	})
}

// Replacing the secret must not restore the allowlist or fleet that a concurrent update replaced.
func TestConcurrentUpdatesKeepEachOthersChanges(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		for round := range 6 {
			wide := api.NewCredential{Name: "k", Origin: "https://api.example", Header: "X-Key: @-", Secret: "old", Allow: []string{"* /**"}, Replace: true}
			if _, err := c.Admin.PutCredential(t.Context(), wide); err != nil {
				t.Fatal(err)
			}
			narrow := []string{"GET /a"}
			var updates sync.WaitGroup
			for i, in := range []api.NewCredential{{Name: "k", Secret: "new"}, {Name: "k", Allow: narrow}, {Name: "k", FleetID: "prod"}} {
				updates.Go(func() {
					if _, err := c.Nodes[(round+i)%len(c.Nodes)].PutCredential(t.Context(), in); err != nil {
						t.Error(err)
					}
				})
			}
			updates.Wait()
			if got, err := c.Admin.Credential(t.Context(), "k"); err != nil || !reflect.DeepEqual(got.Allow, narrow) || got.FleetID != "prod" {
				t.Fatalf("round %d: an update was lost: %+v, %v", round, got, err)
			}
		}
	})
}
