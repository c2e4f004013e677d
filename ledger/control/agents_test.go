package control

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestAgentVersion(t *testing.T) {
	const base = `{"agent_id":"a","version":"1","capabilities":[{"action":"x","target":"y"},{"action":"p","target":"q"}],"tools":["git"],"metadata":{"model":"m"}}`
	for _, c := range []struct {
		old, new string
		same     bool
	}{
		{`"agent_id":"a"`, `"agent_id":"a","fleet_id":"f","max_concurrent_tasks":4,"description":"d","endpoint":"http://host-2"`, true},
		{`{"action":"x","target":"y"},{"action":"p","target":"q"}`, `{"action":"p","target":"q","confidence":0.9},{"action":"x","target":"y"}`, true},
		{`{"model":"m"}`, `{"pid":7,"resources":{"preferred_model":"m"},"status":{"load":0.5}}`, true},
		{`{"model":"m"}`, `{"resources":[1],"model":"m"}`, true},
		{`"version":"1"`, `"version":"2"`, false},
		{`"version":"1"`, `"version":"1","blueprint":"small"`, false},
		{`"model":"m"`, `"model":"n"`, false},
		{`"target":"y"`, `"target":"*"`, false},
		{`["git"]`, `["git","ssh"]`, false},
	} {
		if same := AgentVersion([]byte(base)) == AgentVersion([]byte(strings.Replace(base, c.old, c.new, 1))); same != c.same {
			t.Errorf("with %s, the version is the same: %t, want %t", c.new, same, c.same)
		}
	}
	if AgentVersion([]byte(`{"endpoint":"http://a"}`)) == AgentVersion([]byte(`{"endpoint":"http://b"}`)) {
		t.Error("remote agents without a version are not told apart by their endpoints")
	}
}

func TestAgentOwner(t *testing.T) {
	f := newControlFixture(t, shard.Format3)
	register := func(agent string) {
		f.want(shard.OK, &AgentOwner{Agent: agent, Fleet: "pay"})
		f.want(shard.OK, &AgentRegister{ID: agent, Manifest: []byte(`{}`), Capabilities: []CapabilitySpec{{Action: "a", Target: "b"}}})
	}
	register("plain")
	register("keyed")
	f.want(shard.OK, &IdentityPut{Agent: "keyed", Key: [32]byte{1}})
	f.want(shard.OK, &AgentDeregister{ID: "plain"})
	f.want(shard.OK, &AgentDeregister{ID: "keyed"})
	f.restart()
	if plain, keyed := f.Owner("plain"), f.Owner("keyed"); plain != "" || keyed != "pay" {
		t.Errorf("after deregistration, the owners are %q and %q; want only the ID with a key to keep its owner", plain, keyed)
	}

	f.owners.limit = 2
	f.want(shard.OK, &AgentOwner{Agent: "unused", Fleet: "pay"})
	register("next")
	if f.Owner("unused") != "" {
		t.Error("a full table kept an unused ID")
	}
	f.want(shard.Invalid, &AgentOwner{Agent: "more", Fleet: "pay"})
	f.want(shard.Invalid, &AgentOwner{Fleet: "pay"})
}
