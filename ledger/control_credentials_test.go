package ledger

import "testing"

func TestCredentialCompareAndSwap(t *testing.T) {
	update := func(expect [32]byte, allow string) *CredentialUpdate {
		return &CredentialUpdate{Credential{Name: "k", Origin: "o", Header: "h", Key: "key", Sealed: []byte{1}, Allow: []string{allow}}, expect}
	}
	var absent [32]byte
	newControlFixture(t, Format2).want(UpgradeNotFinished, update(absent, "wide"))
	f := newControlFixture(t, Format3)
	f.want(OK, update(absent, "wide"))
	f.want(Exists, update(absent, "other"))
	wide := CredentialDigest(f.Credentials()[0])
	f.restart()
	f.want(OK, update(wide, "narrow"))
	if !f.want(OK, update(wide, "narrow")).Replayed {
		t.Error("a retry was applied again")
	}
	f.want(Exists, update(wide, "wide"))
	narrow := CredentialDigest(f.Credentials()[0])
	f.want(OK, &CredentialRemove{Name: "k"})
	f.want(Exists, update(narrow, "narrow"))
}
