package clustertest_test

import (
	"reflect"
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
