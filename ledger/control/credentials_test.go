package control

import (
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestCredentialCompareAndSwap(t *testing.T) {
	update := func(expect [32]byte, allow string) *CredentialUpdate {
		return &CredentialUpdate{Credential{Name: "k", Origin: "o", Header: "h", Key: "key", Sealed: []byte{1}, Allow: []string{allow}}, expect}
	}
	var absent [32]byte
	newControlFixture(t, shard.Format2).want(shard.UpgradeNotFinished, update(absent, "wide"))
	f := newControlFixture(t, shard.Format3)
	f.want(shard.OK, update(absent, "wide"))
	f.want(shard.Exists, update(absent, "other"))
	wide := CredentialDigest(f.Credentials()[0])
	f.restart()
	f.want(shard.OK, update(wide, "narrow"))
	if !f.want(shard.OK, update(wide, "narrow")).Replayed {
		t.Error("a retry was applied again")
	}
	f.want(shard.Exists, update(wide, "wide"))
	narrow := CredentialDigest(f.Credentials()[0])
	f.want(shard.OK, &CredentialRemove{Name: "k"})
	f.want(shard.Exists, update(narrow, "narrow"))
}

func TestCredentialPriceTables(t *testing.T) {
	put := func(name, table string) shard.Command {
		x := Credential{Name: name, Origin: "o", Header: "h", Key: "key", Sealed: []byte{1}, Preset: "openai", PriceTable: table}
		c, err := DecodeCommand((&CredentialUpdate{Credential: x}).Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	f, largest := newControlFixture(t, shard.Format3), strings.Repeat("x", MaxPriceTableBytes)
	f.want(shard.Invalid, put("k", largest+"x"))
	for i := range MaxPriceTableTotalBytes / MaxPriceTableBytes {
		f.want(shard.OK, put(strconv.Itoa(i), largest))
	}
	f.want(shard.Invalid, put("k", "m=1/2"))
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
	newControlFixture(t, shard.Format3).want(shard.Invalid, put)
	f := newControlFixture(t, shard.Format4)
	f.want(shard.OK, put)
	f.restart()
	if got := f.Credentials()[0].ModelAPI; got != "none" {
		t.Errorf("after a restart: %q", got)
	}
}

func TestCredentialSettingsOfFormat7(t *testing.T) {
	x := Credential{Name: "k", Origin: "o", Header: "h", Key: "key", Sealed: []byte{1}, NeedsLease: true, ResultClass: "personal", MaskedArguments: []string{"pin"}}
	put, err := DecodeCommand((&CredentialUpdate{Credential: x}).Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	newControlFixture(t, shard.Format6).want(shard.Invalid, put)
	f := newControlFixture(t, shard.Format7)
	f.want(shard.OK, put)
	f.restart()
	if got := f.Credentials()[0]; !got.NeedsLease || got.ResultClass != "personal" || len(got.MaskedArguments) != 1 {
		t.Errorf("after a restart: got %+v, want %+v", got, x)
	}
}
