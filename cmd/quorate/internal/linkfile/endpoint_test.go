package linkfile

import (
	"reflect"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/link"
)

func TestSuccessorReachesTheHubAsBefore(t *testing.T) {
	public, internal := []string{"https://hub.example"}, []string{"https://10.0.0.1:7700"}
	stored := func(trust string) *api.HubEndpoint { return &api.HubEndpoint{Addresses: public, Trust: trust} }
	hub := Hub{Authority: "current"}
	for name, c := range map[string]struct {
		stored         *api.HubEndpoint
		previous, want link.File
		warns          bool
	}{
		"NAT":            {stored: stored(api.TrustCluster), want: link.File{Addresses: public, Authority: "current"}},
		"public CA":      {stored: stored(api.TrustSystem), want: link.File{Addresses: public}},
		"private CA":     {stored: stored(api.TrustFile), previous: link.File{CA: "pem"}, want: link.File{Addresses: public, CA: "pem"}},
		"lost CA":        {stored: stored(api.TrustFile), want: link.File{Addresses: public, Authority: "current"}, warns: true},
		"added by 0.3.0": {previous: link.File{Addresses: public}, want: link.File{Addresses: []string{internal[0], public[0]}, Authority: "current"}},
		"before TLS":     {previous: link.File{Addresses: []string{"http://hub.example"}}, want: link.File{Addresses: internal, Authority: "current"}},
	} {
		got, warning := hub.Successor(link.File{Addresses: internal, Authority: "current"}, c.stored, c.previous)
		if !reflect.DeepEqual(got, c.want) || (warning != "") != c.warns {
			t.Errorf("%s: got %+v and the warning %q, want %+v (warning: %v)", name, got, warning, c.want, c.warns)
		}
	}
}
