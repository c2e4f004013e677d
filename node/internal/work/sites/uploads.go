package sites

// A link uploads a large payload in parts, and then refers to it in a copy or report. The parts may reach any node, so
// the control shard's leader collects them. They are only a cache: each response says how many bytes have arrived, and the
// link continues from there.

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of unfinished uploads. A link sends a payload whole if its upload is refused.
const (
	maxSiteUploads  = 8         // a further one replaces the least recently used
	maxUploadBytes  = 256 << 20 // of all sites, by their announced sizes
	uploadLifetime  = 10 * time.Minute
	payloadEnvelope = 64 // bytes of an encoded payload apart from its values
)

// uploads holds the parts that have arrived.
type uploads struct {
	mu    sync.Mutex // guards all fields, and those of each upload
	open  map[uploadKey]*upload
	bytes int
}

type uploadKey struct {
	site string
	ref  api.LinkPayloadRef
}

type upload struct {
	text   []byte
	usedAt time.Time
	expiry *time.Timer
}

// add stores a part if it is the next one, and returns the number of bytes that have arrived.
func (u *uploads) add(site string, part *api.LinkUpload) (received int, _ error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	key := uploadKey{site, part.LinkPayloadRef}
	if u.open[key] == nil {
		if u.bytes+part.Bytes > maxUploadBytes {
			return 0, problem.InvalidSite.Errorf("unfinished uploads would exceed %d bytes; send the payload whole", maxUploadBytes)
		}
		u.begin(key)
	}
	x := u.open[key]
	x.usedAt = time.Now()
	x.expiry.Reset(uploadLifetime)
	if part.Offset == len(x.text) && part.Offset+len(part.Text) <= part.Bytes {
		x.text = append(x.text, part.Text...)
	}
	return len(x.text), nil
}

// begin adds an empty upload. The caller holds the lock.
func (u *uploads) begin(key uploadKey) {
	var oldest uploadKey
	var count int
	for other, x := range u.open {
		if other.site != key.site {
			continue
		}
		if count == 0 || x.usedAt.Before(u.open[oldest].usedAt) {
			oldest = other
		}
		count++
	}
	if count >= maxSiteUploads {
		u.remove(oldest)
	}
	if u.open == nil {
		u.open = map[uploadKey]*upload{}
	}
	u.open[key] = &upload{expiry: time.AfterFunc(uploadLifetime, func() { u.take(key) })}
	u.bytes += key.ref.Bytes
}

// take deletes an upload, and returns the bytes that have arrived.
func (u *uploads) take(key uploadKey) []byte {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.remove(key)
}

func (u *uploads) remove(key uploadKey) []byte {
	x := u.open[key]
	if x == nil {
		return nil
	}
	x.expiry.Stop()
	delete(u.open, key)
	u.bytes -= key.ref.Bytes
	return x.text
}

type uploadRequest struct {
	Site string         `json:"site"`
	Part api.LinkUpload `json:"part"`
	Take bool           `json:"take,omitempty"`
}

type uploadResponse struct {
	Received int    `json:"received,omitempty"`
	Text     []byte `json:"text,omitempty"`
}

func (s *Service) uploadHere(_ context.Context, q uploadRequest) (out uploadResponse, err error) {
	if q.Take {
		return uploadResponse{Text: s.uploads.take(uploadKey{q.Site, q.Part.LinkPayloadRef})}, nil
	}
	out.Received, err = s.uploads.add(q.Site, &q.Part)
	return out, err
}

// acceptsParts returns [api.LinkConnected].Parts.
func (s *Service) acceptsParts() bool { return s.r.FormatOf(spec.ControlShard) >= ledger.Format7 }

func (e *end) callUploads(ctx context.Context, q uploadRequest) (uploadResponse, error) {
	limit, digestBytes := 2*e.r.MaxPayloadBytes+payloadEnvelope, len(api.LinkPayloadRefOf(nil).Digest)
	if q.Part.Bytes <= 0 || q.Part.Bytes > limit || len(q.Part.Digest) != digestBytes {
		return uploadResponse{}, problem.InvalidSite.Errorf("a payload has %d bytes and the digest %.40q; it needs 1 to %d bytes and %d digits", q.Part.Bytes, q.Part.Digest, limit, digestBytes)
	}
	if err := e.r.RequireFormat(ctx, ledger.Format7, "a payload in parts"); err != nil {
		return uploadResponse{}, err
	}
	q.Site = e.site
	return route.OnLeader(ctx, e.r, spec.ControlShard, route.MethodLinkUpload, q, e.uploadHere)
}

func (e *end) upload(ctx context.Context, part *api.LinkUpload) api.LinkResult {
	out, err := e.callUploads(ctx, uploadRequest{Part: *part})
	return api.LinkResult{Received: out.Received, Error: problem.FromOrNil(err)}
}

// takeUpload returns an uploaded payload once.
func (e *end) takeUpload(ctx context.Context, ref api.LinkPayloadRef) (p api.LinkPayload, _ error) {
	out, err := e.callUploads(ctx, uploadRequest{Part: api.LinkUpload{LinkPayloadRef: ref}, Take: true})
	if err != nil {
		return p, err
	}
	if api.LinkPayloadRefOf(out.Text) != ref {
		return p, problem.NotThereYet.Errorf("the payload %s is incomplete or damaged; upload it again", ref.Digest)
	}
	if err := json.Unmarshal(out.Text, &p); err != nil {
		return p, problem.InvalidSite.Errorf("the payload %s must be a JSON object: %v", ref.Digest, err)
	}
	return p, nil
}

// resolveUploads replaces the references in a request by their payloads.
func (e *end) resolveUploads(ctx context.Context, in *api.LinkExchange) error {
	if err := e.checkWithheld(in); err != nil {
		return err
	}
	for i := range in.Copy {
		if c := &in.Copy[i]; c.Payload != nil {
			p, err := e.takeUpload(ctx, *c.Payload)
			if err != nil {
				return err
			}
			c.Task.Input, c.Task.Context = p.Input, p.Context
		}
	}
	for i := range in.Report {
		if r := &in.Report[i]; r.Payload != nil {
			p, err := e.takeUpload(ctx, *r.Payload)
			if err != nil {
				return err
			}
			r.Result = p.Result
		}
	}
	return nil
}
