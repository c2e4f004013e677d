package webhook

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/testhook"
)

const (
	postTimeout      = 15 * time.Second
	maxResponseBytes = 4 << 10 // response bytes read and discarded
	keepIdle         = 30 * time.Second
	perHost          = 32 // connections per host
)

// secretPrefix marks a base64-encoded secret, as defined by Standard Webhooks.
const secretPrefix = "whsec_"

// sign returns the Standard Webhooks signature over the ID, the time in Unix seconds and the body.
func sign(secret, id string, at int64, body []byte) string {
	key := []byte(secret)
	if s, ok := strings.CutPrefix(secret, secretPrefix); ok {
		if b, err := base64.StdEncoding.DecodeString(s); err == nil {
			key = b
		}
	}
	h := hmac.New(sha256.New, key)
	fmt.Fprintf(h, "%s.%d.", id, at)
	h.Write(body)
	return "v1," + base64.StdEncoding.EncodeToString(h.Sum(nil))
}

// hosts is the allowlist of destination hosts.
type hosts map[string]bool

// allows reports whether host is on the allowlist, and whether it may resolve to a private address. Private
// addresses are permitted only if the allowlist has the exact host name.
func (h hosts) allows(host string) (may, private bool) {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if h[host] {
		return true, true
	}
	for name := host; ; {
		_, rest, ok := strings.Cut(name, ".")
		if !ok {
			return false, false
		}
		if name = rest; h["*."+name] {
			return true, false
		}
	}
}

// errPrivate is returned when a host resolves to a private address that it may not use.
var errPrivate = errors.New("the host has a private address and is not on the allowlist by its exact name; run quorate webhook allow HOST")

// rejectPrivate is a dialer Control function that rejects non-public addresses. It runs after DNS
// resolution.
func rejectPrivate(_, address string, _ syscall.RawConn) error {
	a, err := netip.ParseAddrPort(address)
	if err != nil || !dial.Public(a.Addr()) {
		return errPrivate
	}
	return nil
}

// newClient returns a client that follows no redirects and uses no proxy. Destinations that may have private
// addresses get a separate client, so that other destinations cannot reuse their connections.
func newClient(private bool, hook testhook.Dial) *http.Client {
	d := &net.Dialer{Timeout: 5 * time.Second, Control: rejectPrivate}
	if private {
		d.Control = nil
	}
	return &http.Client{Timeout: postTimeout, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{DialContext: hook.Or(d), MaxConnsPerHost: perHost, MaxIdleConnsPerHost: perHost, IdleConnTimeout: keepIdle,
			TLSHandshakeTimeout: 5 * time.Second, MaxResponseHeaderBytes: 32 << 10, ForceAttemptHTTP2: true}}
}

// notification is one outgoing HTTP notification.
type notification struct {
	url    string
	id     string
	secret string // signing secret; empty means unsigned
	header http.Header
	body   []byte
	listed bool // configured by an administrator, so a public host needs no allowlist entry
}

// statusError is a non-2xx response status.
type statusError int

func (e statusError) Error() string { return fmt.Sprintf("HTTP status %d", int(e)) }

// refuses reports whether the status rejects this particular request, rather than indicating an
// outage.
func (e statusError) refuses() bool {
	return e == http.StatusBadRequest || e == http.StatusRequestEntityTooLarge || e == http.StatusUnsupportedMediaType || e == http.StatusUnprocessableEntity
}

// post makes one delivery attempt.
func (n *Service) post(ctx context.Context, l *notification) error {
	u, err := url.Parse(l.url)
	if err != nil {
		return errors.New("the address is not a valid URL")
	}
	may, private := n.hosts().allows(u.Hostname())
	if !may && !l.listed {
		return errors.New("the host is not on the allowlist; run quorate webhook allow " + u.Hostname())
	}
	client := n.public
	if private {
		client = n.private
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, l.url, bytes.NewReader(l.body))
	if err != nil {
		return errors.New("cannot build an HTTP request for the address")
	}
	for name, v := range l.header {
		r.Header[name] = v
	}
	at := n.Cfg.Clock.Wall().Unix() // the receiver compares it with its own clock
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("User-Agent", "quorate")
	r.Header.Set("Webhook-Id", l.id)
	r.Header.Set("Webhook-Timestamp", strconv.FormatInt(at, 10))
	if l.secret != "" {
		r.Header.Set("Webhook-Signature", sign(l.secret, l.id, at, l.body))
	}
	a, err := client.Do(r)
	if err != nil {
		if e := new(url.Error); errors.As(err, &e) {
			err = e.Err // omit the URL, which may contain a secret
		}
		return err
	}
	defer a.Body.Close()
	_, _ = io.CopyN(io.Discard, a.Body, maxResponseBytes) // drain so that the connection can be reused
	if a.StatusCode < 200 || a.StatusCode > 299 {
		return statusError(a.StatusCode)
	}
	return nil
}

// permitURL is checkURL with an allowlist that includes all acknowledged changes.
func (n *Service) permitURL(text string, listed bool) error {
	return n.CheckControl(n.Ctx, func() error { return n.checkURL("url", text, listed) })
}

// checkURL returns an error if text is not a valid, permitted destination URL.
func (n *Service) checkURL(field, text string, listed bool) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || u.Fragment != "" || u.User != nil || len(text) > maxURLBytes {
		return problem.InvalidWebhook.Errorf("%s must be an https:// URL of at most %d bytes, without a user name, password or fragment", field, maxURLBytes)
	}
	host := u.Hostname()
	may, private := n.hosts().allows(host)
	ip, bad := netip.ParseAddr(host)
	switch {
	case !private && (bad == nil && !dial.Public(ip) || host == "localhost" || strings.HasSuffix(host, ".localhost")),
		!may && !listed:
		return problem.HostNotListed.Errorf("host %.256s is not on the webhook allowlist", host).WithHint("ask an administrator to run quorate webhook allow %.256s", host)
	case u.Scheme == "http" && !private:
		return problem.InvalidWebhook.Errorf("%s: http:// would send events unencrypted; use https://, or add the host to the allowlist", field)
	}
	return nil
}

// Retry backoff and limits.
const (
	firstPause   = time.Second
	longestPause = 5 * time.Minute
	giveUpAfter  = 24 * time.Hour
	refusedTries = 5
)

// backoffAfter returns the backoff after the given number of failed tries.
func backoffAfter(tries uint64) time.Duration {
	return min(firstPause<<min(tries-1, 10), longestPause)
}

// shouldGiveUp reports whether to drop a delivery that has just failed with err. since is the time at which
// the delivery started, in Unix milliseconds.
func shouldGiveUp(since, now int64, tries uint64, err error) bool {
	status := statusError(0)
	return now-since >= giveUpAfter.Milliseconds() || errors.Is(err, contain.ErrPanic) || errors.As(err, &status) && status.refuses() && tries >= refusedTries
}
