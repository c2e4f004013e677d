package webhook

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/problem"
)

func TestListedHosts(t *testing.T) {
	h := hosts{"ci.example.org": true, "*.example.com": true, "127.0.0.1": true}
	for host, want := range map[string][2]bool{
		"ci.example.org": {true, true}, "CI.example.org.": {true, true}, "127.0.0.1": {true, true}, "a.example.com": {true, false}, "a.b.example.com": {true, false},
		"example.com": {}, "example.org": {}, "a.ci.example.org": {}, "xexample.com": {}, "": {}, "127.0.0.2": {},
	} {
		if may, private := h.allows(host); [2]bool{may, private} != want {
			t.Errorf("%s: %t %t", host, may, private)
		}
	}
}

// This test only parses addresses and sends nothing.
func TestAddresses(t *testing.T) {
	n := &Service{}
	n.all.Store(&snapshot{hosts: hosts{"in.example.org": true, "*.example.com": true}})
	for url, want := range map[string]string{
		"https://ci.example.org/hook": "", "https://in.example.org": "", "http://in.example.org:8080": "", "https://a.example.com": "",
		"file:///etc/passwd": "invalid_webhook", "https://": "invalid_webhook", "https://a:b@ci.example.org": "invalid_webhook", "https://ci.example.org/#x": "invalid_webhook",
		"http://ci.example.org": "invalid_webhook", "http://a.example.com": "invalid_webhook", "ci.example.org": "invalid_webhook",
		"https://127.0.0.1": "host_not_listed", "https://localhost:1": "host_not_listed", "https://x.localhost": "host_not_listed", "https://[fd00::1]/": "host_not_listed",
		"https://[::ffff:10.0.0.1]": "host_not_listed", "https://192.88.99.1": "host_not_listed", "https://[::a00:1]": "host_not_listed", "https://[fec0::1%25eth0]": "host_not_listed",
	} {
		if e := problem.FromOrNil(n.checkURL("url", url, true)); e == nil && want != "" || e != nil && e.Code != want {
			t.Errorf("%s: %v, want %q", url, e, want)
		}
	}
	if e := problem.FromOrNil(n.checkURL("url", "https://ci.example.org", false)); e == nil || e.Code != "host_not_listed" {
		t.Errorf("a platform names a host of its own: %v", e)
	}
}

// A host name that resolves to a private address is blocked.
func TestPrivateAddressIsNotReached(t *testing.T) {
	heard := 0
	own := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { heard++ }))
	defer own.Close()
	if a, err := newClient(false, nil).Get(own.URL); !errors.As(err, new(*dial.RefusedError)) {
		if err == nil {
			a.Body.Close()
		}
		t.Errorf("%v", err)
	}
	if heard > 0 {
		t.Error("it was reached")
	}
	a, err := newClient(true, nil).Get(own.URL)
	if err != nil {
		t.Fatal(err)
	}
	a.Body.Close()
}

// The signature matches the Standard Webhooks example, so its libraries can verify deliveries.
func TestSignature(t *testing.T) {
	got := sign("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "msg_p5jXN8AQM9LWM0D4loKWxJek", 1614265330, []byte(`{"test": 2432232314}`))
	if got != "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=" {
		t.Error(got)
	}
}
