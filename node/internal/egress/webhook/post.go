package webhook

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/testhook"
)

const (
	postTimeout = 15 * time.Second
	keepIdle    = 30 * time.Second
)

// hosts is the allowlist of destination hosts.
type hosts map[string]bool

// allows reports whether host is on the allowlist, and whether it may resolve to a private address. Private
// addresses are permitted only if the allowlist has the exact host name.
func (h hosts) allows(host string) (may, private bool) {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if strings.Contains(host, "*") { // it would match a wildcard entry exactly
		return false, false
	}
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

// newClient returns a client that follows no redirects. Destinations that may have private addresses get a
// separate client, so that other destinations cannot reuse their connections.
func newClient(private bool, hook testhook.Dial) *http.Client {
	t := dial.New(hook).Transport(private)
	t.MaxIdleConnsPerHost, t.IdleConnTimeout, t.MaxResponseHeaderBytes = maxRequests, keepIdle, 32<<10
	return &http.Client{Timeout: postTimeout, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, Transport: t}
}

// notification is one outgoing HTTP notification.
type notification struct {
	url     string
	id      string
	secrets []string // signing secrets
	pool    string   // requests with the same pool share maxRequests slots; default the URL's host
	header  http.Header
	body    []byte
	listed  bool // configured by an administrator, so a public host needs no allowlist entry
}

// statusError is a non-2xx response.
type statusError struct{ status int }

func (e statusError) Error() string { return fmt.Sprintf("HTTP status %d", e.status) }

// responseOf returns the response that err describes, or the zero value.
func responseOf(err error) statusError {
	e, _ := errors.AsType[statusError](err)
	return e
}

// isGone reports whether the receiver wants no more requests.
func isGone(err error) bool { return responseOf(err).status == http.StatusGone }

// refuses reports whether the status rejects this particular request, rather than indicating an
// outage.
func (e statusError) refuses() bool {
	return slices.Contains([]int{http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType, http.StatusUnprocessableEntity}, e.status)
}

// post makes one delivery attempt.
func (n *Service) post(ctx context.Context, l *notification) error {
	if err := fleet.CheckClusterPaused(ctx, n.Router); err != nil {
		return err
	}
	u, err := url.Parse(l.url)
	if err != nil {
		return errors.New("the address is not a valid URL")
	}
	may, private := n.hosts().allows(u.Hostname())
	if !may && !l.listed {
		return errors.New("the host is not on the allowlist; run quorate webhook allow " + u.Hostname())
	}
	if u.Scheme == "http" && !private {
		return errors.New("http:// needs the host on the allowlist; run quorate webhook allow " + u.Hostname())
	}
	client := n.public
	if private {
		client = n.private
	}
	release, err := n.slots.acquire(ctx, cmp.Or(l.pool, u.Host), maxRequests) // the timeout and the timestamp start after this wait
	if err != nil {
		return err
	}
	defer release()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, l.url, bytes.NewReader(l.body))
	if err != nil {
		return errors.New("cannot build an HTTP request for the address")
	}
	maps.Copy(r.Header, l.header)
	at := n.Cfg.Clock.Wall().Unix() // the receiver compares it with its own clock
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("User-Agent", "quorate")
	r.Header.Set("Webhook-Id", l.id)
	r.Header.Set("Webhook-Timestamp", strconv.FormatInt(at, 10))
	var signatures []string
	for _, secret := range l.secrets {
		signatures = append(signatures, sign(secret, l.id, at, l.body))
	}
	if len(signatures) > 0 {
		r.Header.Set("Webhook-Signature", strings.Join(signatures, " "))
	}
	a, err := client.Do(r)
	if err != nil {
		if e := new(url.Error); errors.As(err, &e) {
			err = e.Err // omit the URL, which may contain a secret
		}
		return err
	}
	defer a.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(a.Body, dial.ErrorBytes)) // also lets the connection be reused
	if a.StatusCode < 200 || a.StatusCode > 299 {
		return dial.BackoffOf(a, body, n.Cfg.Clock.Wall()).Wrap(statusError{a.StatusCode})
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

// Retry limits.
const (
	giveUpAfter  = 24 * time.Hour
	refusedTries = 5
)

// retryDelay returns the delay after a failed attempt. The last attempt is made when the retry period ends, which
// is after left, unless the receiver asks for a longer delay.
func retryDelay(tries uint64, left time.Duration, err error) time.Duration {
	return max(min(dial.Pause(tries), left), dial.BackoffIn(err).Delay)
}

// shouldGiveUp reports whether to stop retrying a delivery that has just failed with err, and first failed
// elapsedMillis ago.
func shouldGiveUp(elapsedMillis int64, period time.Duration, tries uint64, err error) bool {
	return elapsedMillis >= period.Milliseconds() || errors.Is(err, contain.ErrPanic) || responseOf(err).refuses() && tries >= refusedTries
}
