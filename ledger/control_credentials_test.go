package ledger

import (
	"strconv"
	"strings"
	"testing"
)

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

func TestCredentialPriceTables(t *testing.T) {
	put := func(name, table string) Command {
		x := Credential{Name: name, Origin: "o", Header: "h", Key: "key", Sealed: []byte{1}, Preset: "openai", PriceTable: table}
		c, err := DecodeCommand((&CredentialUpdate{Credential: x}).Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	f, largest := newControlFixture(t, Format3), strings.Repeat("x", MaxPriceTableBytes)
	f.want(Invalid, put("k", largest+"x"))
	for i := range MaxPriceTableTotalBytes / MaxPriceTableBytes {
		f.want(OK, put(strconv.Itoa(i), largest))
	}
	f.want(Invalid, put("k", "m=1/2"))
	f.restart()
	if x := f.Credentials()[0]; x.Preset != "openai" || x.PriceTable != largest {
		t.Errorf("after a restart: preset %q and a table of %d bytes", x.Preset, len(x.PriceTable))
	}
}

func TestCredentialModelAPI(t *testing.T) {
	x := Credential{Name: "k", Origin: "o", Header: "h", Key: "key", Sealed: []byte{1}, ModelAPI: "none"}
	put, err := DecodeCommand((&CredentialUpdate{Credential: x}).Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	newControlFixture(t, Format3).want(Invalid, put)
	f := newControlFixture(t, Format4)
	f.want(OK, put)
	f.restart()
	if got := f.Credentials()[0].ModelAPI; got != "none" {
		t.Errorf("after a restart: %q", got)
	}
}
