package sites

// A link withholds a payload that exceeds the limit that this cluster has returned when the link connected, and sends its
// sizes instead. The node still decides, by its current limit, so the task ends as if the payload had crossed.

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// payloadLimit returns [api.LinkConnected].MaxPayloadBytes. It is 0 while another node may be too old to accept sizes.
func (s *Service) payloadLimit() int {
	if s.r.FormatOf(spec.ControlShard) < ledger.Format8 && len(s.r.Others()) > 0 {
		return 0
	}
	return s.r.MaxPayloadBytes
}

// checkSize returns the rejection of a value of the given size, or nil.
func (s *Service) checkSize(field string, size int) *api.Error {
	if size <= s.r.MaxPayloadBytes {
		return nil
	}
	return problem.PayloadTooLarge(field, size, s.r.MaxPayloadBytes)
}

// escapedIfItFits returns a value with HTML escapes, unless they would make it exceed the limit. Links of some releases
// escape and others do not, but a copy's request must have one digest, because only that identifies an erased copy.
func (s *Service) escapedIfItFits(value json.RawMessage) json.RawMessage {
	var escaped bytes.Buffer
	json.HTMLEscape(&escaped, value)
	if escaped.Len() == len(value) || escaped.Len() > s.r.MaxPayloadBytes {
		return value
	}
	return escaped.Bytes()
}

// refuseCopy returns the rejection of a copy whose payload was withheld, or nil. The text is that of the carrier's step.
func (s *Service) refuseCopy(c *api.NewCopy) *api.Error {
	if c.Sizes == nil {
		return nil
	}
	step := fmt.Sprintf("step %q: ", copyStep)
	return cmp.Or(s.checkSize(step+"input", c.Sizes.Input), s.checkSize(step+"context", c.Sizes.Context))
}

// refuseResult returns the rejection of a result that was withheld, or nil.
func (s *Service) refuseResult(r *api.CopyReport) *api.Error {
	if r.Sizes == nil {
		return nil
	}
	return s.checkSize("result", r.Sizes.Result)
}

// checkWithheld fails a request that withholds a payload which this node accepts. The link then connects again, and
// learns the new limit.
func (s *Service) checkWithheld(in *api.LinkExchange) error {
	var needed bool
	for i := range in.Copy {
		needed = needed || in.Copy[i].Sizes != nil && s.refuseCopy(&in.Copy[i]) == nil
	}
	for i := range in.Report {
		needed = needed || in.Report[i].Sizes != nil && s.refuseResult(&in.Report[i]) == nil
	}
	if needed {
		return problem.NotThereYet.Errorf("a payload was withheld, but the limit is now %d bytes; connect again, and send it", s.r.MaxPayloadBytes)
	}
	return nil
}
