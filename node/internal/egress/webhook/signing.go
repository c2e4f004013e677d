package webhook

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// secretPrefix marks a base64-encoded secret, as defined by Standard Webhooks.
const secretPrefix = "whsec_"

// defaultOverlap is how long a replaced secret keeps signing.
const defaultOverlap = 24 * time.Hour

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

// signingSecrets returns a webhook's secret, followed by the previous one during a rotation.
func (n *Service) signingSecrets(x *control.Outlet, h *webhook) ([]string, error) {
	both, err := n.Secret(x)
	if err != nil {
		return nil, err
	}
	split := max(len(both)-h.OldSecretBytes, 0)
	if h.OldSecretBytes > 0 && n.LedgerMillis() < h.OldSecretUntil {
		return []string{both[:split], both[split:]}, nil
	}
	return []string{both[:split]}, nil
}

// setSecret stores the secret of the new or updated webhook x, and its rotation in h. It returns the secret
// if it generated one.
func (n *Service) setSecret(ctx context.Context, in *api.NewWebhook, old, x *control.Outlet, h *webhook) (generated string, err error) {
	if old == nil {
		if in.Secret == "" {
			b := make([]byte, 24)
			rand.Read(b)
			generated = secretPrefix + base64.StdEncoding.EncodeToString(b)
		}
		n.seal(x, in.Secret+generated)
		return generated, nil
	}
	was := configOf(old)
	secrets, err := n.signingSecrets(old, was)
	if err != nil {
		if in.Secret != "" { // it replaces a secret that cannot be decrypted
			n.seal(x, in.Secret)
			return "", nil
		}
		return "", err
	}
	overlap, now := defaultOverlap, n.LedgerMillis()
	if in.OverlapSeconds != nil {
		overlap = time.Duration(*in.OverlapSeconds) * time.Second
	}
	// Another receiver must not get events that the previous one would accept.
	sameReceiver := was.URL == h.URL && was.Listed == h.Listed && old.Fleet == x.Fleet
	if in.Secret == "" || in.Secret == secrets[0] {
		x.Key, x.Sealed = old.Key, old.Sealed // the same ciphertext makes an unchanged put a no-op
		if h.OldSecretBytes = was.OldSecretBytes; sameReceiver {
			h.OldSecretUntil = was.OldSecretUntil
		}
		if in.OverlapSeconds != nil {
			h.OldSecretUntil = min(h.OldSecretUntil, now+overlap.Milliseconds())
		}
		return "", nil
	}
	if in.OverlapSeconds != nil && overlap > 0 {
		if err := n.RequireFormat(ctx, ledger.Format3, "two webhook signatures"); err != nil {
			return "", err
		}
	}
	if overlap == 0 || !sameReceiver || !n.storesEvents() { // an older node would sign with both secrets as one
		n.seal(x, in.Secret)
		return "", nil
	}
	h.OldSecretBytes, h.OldSecretUntil = len(secrets[0]), now+overlap.Milliseconds()
	n.seal(x, in.Secret+secrets[0])
	return "", nil
}

// secretWarning returns advice for a supplied secret that Standard Webhooks libraries would misread, or "".
func secretWarning(secret string) string {
	if secret == "" || strings.HasPrefix(secret, secretPrefix) {
		return ""
	}
	return `the secret does not start with whsec_, so its bytes are the signing key; give a Standard Webhooks library this form of it: "whsec_$(printf %s "$SECRET" | base64 | tr -d '\n')"`
}

func purpose(name string) string { return "outlet\x00" + name }

// seal stores secret in x, encrypted if the cluster has a key.
func (n *Service) seal(x *control.Outlet, secret string) {
	if x.Sealed = []byte(secret); secret == "" || n.ring == nil {
		return
	}
	r := n.ring.Now()
	x.Key, x.Sealed = r.Keys[0].Authority(), r.Keys[0].Seal([]byte(secret), purpose(x.Name))
}

// Secret returns a destination's secret in plaintext.
func (n *Service) Secret(x *control.Outlet) (string, error) {
	if x.Key == "" {
		return string(x.Sealed), nil
	}
	if n.ring != nil {
		r := n.ring.Now()
		if key, ok := r.Find(x.Key); ok {
			if b, err := key.Open(x.Sealed, purpose(x.Name)); err == nil {
				return string(b), nil
			}
		}
	}
	return "", problem.InvalidWebhook.Errorf("the cluster key cannot decrypt the secret of %s; set a new secret", x.Name)
}

// reseal encrypts plaintext secrets, and those under an old key, with the current signing key. It
// runs only on the control shard leader. All members have a key before it becomes the signing key.
func (n *Service) reseal() {
	if leader, _ := n.Leaders.Of(spec.ControlShard); leader != n.ID.RaftID {
		return
	}
	r := n.ring.Now()
	first := r.Keys[0].Authority()
	for _, x := range n.all.Load().destinations {
		if len(x.Sealed) == 0 || x.Key == first {
			continue
		}
		secret, err := n.Secret(x)
		if err != nil {
			continue // reported by `quorate doctor`
		}
		n.Propose(spec.ControlShard, []ledger.Command{&control.SecretReseal{Name: x.Name, Was: sha256.Sum256(x.Sealed), Key: first, Sealed: r.Keys[0].Seal([]byte(secret), purpose(x.Name))}})
	}
}
