package metering

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
)

// A frame of an AWS event stream has a prelude (its length, the length of its headers, a checksum), headers, a
// payload and a checksum. The caller's SDK verifies the checksums.
const (
	preludeBytes  = 12
	checksumBytes = 4
	maxFrameBytes = 1 << 20
)

// bedrockMetrics is the usage object that Bedrock adds to the last chunk of a model's own format.
const bedrockMetrics = "amazon-bedrock-invocationMetrics"

// feedFrames reads the frames that b completes. It stops at an invalid or oversized one, and marks the usage.
func (r *response) feedFrames(b []byte) {
	r.frame = append(r.frame, b...)
	for len(r.frame) >= preludeBytes {
		size, headers := int64(binary.BigEndian.Uint32(r.frame)), int64(binary.BigEndian.Uint32(r.frame[4:]))
		if size > maxFrameBytes || size < preludeBytes+headers+checksumBytes {
			r.frame, r.usage.unknown = r.frame[:preludeBytes], true
			return
		}
		if size > int64(len(r.frame)) {
			return
		}
		head, payload := r.frame[:preludeBytes+headers], r.frame[preludeBytes+headers:size-checksumBytes]
		r.failed = r.failed || bytes.Contains(head, []byte(":exception-type"))
		r.requestFault = r.requestFault || r.failed && requestFault.Match(head)
		var chunk struct{ Bytes []byte } // the model's own format, in base64
		if bytes.Contains(head, []byte("chunk")) && json.Unmarshal(payload, &chunk) == nil {
			payload = chunk.Bytes
		}
		r.write(payload, r)
		r.frame = r.frame[size:]
	}
}
