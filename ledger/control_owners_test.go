package ledger

import "testing"

func TestAgentOwner(t *testing.T) {
	f := newControlFixture(t, Format3)
	register := func(agent string) {
		f.want(OK, &AgentOwner{Agent: agent, Fleet: "pay"})
		f.want(OK, &AgentRegister{ID: agent, Manifest: []byte(`{}`), Capabilities: []CapabilitySpec{{Action: "a", Target: "b"}}})
	}
	register("plain")
	register("keyed")
	f.want(OK, &IdentityPut{Agent: "keyed", Key: [32]byte{1}})
	f.want(OK, &AgentDeregister{ID: "plain"})
	f.want(OK, &AgentDeregister{ID: "keyed"})
	f.restart()
	if plain, keyed := f.Owner("plain"), f.Owner("keyed"); plain != "" || keyed != "pay" {
		t.Errorf("after deregistration, the owners are %q and %q; want only the ID with a key to keep its owner", plain, keyed)
	}

	f.owners.limit = 2
	f.want(OK, &AgentOwner{Agent: "unused", Fleet: "pay"})
	register("next")
	if f.Owner("unused") != "" {
		t.Error("a full table kept an unused ID")
	}
	f.want(Invalid, &AgentOwner{Agent: "more", Fleet: "pay"})
	f.want(Invalid, &AgentOwner{Fleet: "pay"})
}
