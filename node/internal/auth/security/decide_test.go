package security

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/files"
)

// Over all pairs of starts, with and without the key file: a node that authenticated
// callers or peers still does, or refuses to start.
func TestRestartNeverWeakens(t *testing.T) {
	key := []byte(pki.NewKey().Text())
	options := func(bits int) Options {
		o := Options{Auth: bits&1 != 0, ClientCerts: bits&2 != 0, InsecureListen: bits&4 != 0}
		if bits&8 != 0 {
			o.Key = key
		}
		return o
	}
	for bits := range 1 << 10 {
		first, second := options(bits), options(bits>>4)
		before, err := Decide(State{Authentication: api.AuthNone, Member: bits&256 != 0}, first)
		if err != nil {
			t.Fatal(err)
		}
		s, lost := before.State, bits&512 != 0
		if s.Member = true; lost {
			s.Ring = nil
		}
		after, err := Decide(s, second)
		if refused := before.Keyed && lost && second.Key == nil; refused != (err != nil) {
			t.Fatalf("%010b: %v", bits, err)
		}
		if err == nil && (before.Tokens && !after.Tokens || first.ClientCerts && !after.Tokens && !second.ClientCerts) {
			t.Errorf("%010b: the API is open after the restart", bits)
		}
	}
}

func TestNoAuthLastsOneRun(t *testing.T) {
	s := State{Member: true, Authentication: api.AuthToken}
	if d, err := Decide(s, Options{NoAuth: true}); err != nil || d.Tokens || d.Authentication != api.AuthToken {
		t.Errorf("%+v, %v", d, err)
	}
	for _, o := range []Options{{NoAuth: true, ServerCert: true, API: "0.0.0.0:1"}, {NoAuth: true, Auth: true}} {
		if _, err := Decide(s, o); err == nil {
			t.Errorf("%+v was accepted", o)
		}
	}
}

func TestJoin(t *testing.T) {
	key := []byte(pki.NewKey().Text())
	for name, c := range map[string]struct {
		options Options
		cluster string
		tokens  bool
	}{
		"open cluster, exposed API": {Options{Key: key, API: "0.0.0.0:1"}, api.AuthNone, true},
		"open cluster, loopback":    {Options{Key: key, API: "127.0.0.1:1"}, api.AuthNone, false},
		"open cluster, explicit":    {Options{Key: key, API: "0.0.0.0:1", InsecureListen: true}, api.AuthNone, false},
		"open cluster, --auth":      {Options{Auth: true}, api.AuthNone, true},
		"--auth omitted":            {Options{}, api.AuthToken, true},
		"--tls-ca omitted":          {Options{}, api.AuthCertificate, true},
		"mode of a later release":   {Options{}, "other", true},
	} {
		d, err := Decide(State{Authentication: api.AuthNone}, c.options)
		if d.Member = true; err == nil {
			d, err = Join(d.State, c.options, c.cluster)
		}
		if err != nil || d.Tokens != c.tokens {
			t.Errorf("%s: tokens %t, %v", name, d.Tokens, err)
		}
	}
}

func TestKeysRequiredDuringRotation(t *testing.T) {
	for _, c := range []struct {
		stage           ledger.RekeyStage
		encrypted, want string
	}{{ledger.RekeySpread, "old", "old"}, {ledger.RekeyUse, "old", "new and old"}, {ledger.RekeyUse, "new", "new"}, {ledger.RekeyDone, "lost", "new"}} {
		for _, reported := range []string{"old", "new"} {
			var s State
			s.followRotations(reported, []ledger.Rekey{{From: "old", To: "new", Stage: c.stage}}, []keyUse{{authority: c.encrypted}})
			if s.required() != c.want {
				t.Errorf("%+v, reported %s: requires %s", c, reported, s.required())
			}
		}
	}
}

func TestRestoreDropsOtherKeysInTheFile(t *testing.T) {
	retired, current := pki.NewKey(), pki.NewKey()
	s := State{Member: true, Keyed: true, Restored: true, Authorities: []string{current.Authority()}}
	d, err := Decide(s, Options{Key: []byte(retired.Text() + "\n" + current.Text())})
	if err != nil || !slices.Equal(d.Ring.Keys, []pki.Key{current}) {
		t.Errorf("%+v, %v", d, err)
	}
}

func TestDamagedStateIsRefused(t *testing.T) {
	d := Dir{FS: files.FS{FS: vfs.NewMem()}, Path: "/"}
	for _, text := range []string{"{", "", "{}", "null", `{"authentication":"off"}`} {
		if err := d.write(StateFile, []byte(text)); err != nil {
			t.Fatal(err)
		}
		if _, err := d.Load(); err == nil || !strings.Contains(err.Error(), "damaged") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
