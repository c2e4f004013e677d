package api

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"time"
)

// LinkPollWait is how long a link's poll waits. It is shorter than the idle timeout of most proxies.
const LinkPollWait = 55 * time.Second

// LinkPayload is the data of a copy or an outcome that is too large for one message. Its JSON encoding crosses in parts.
type LinkPayload struct {
	Input   json.RawMessage `json:"input,omitempty"`
	Context json.RawMessage `json:"context,omitempty"`
	Result  json.RawMessage `json:"result,omitempty"`
}

// LinkPayloadRef identifies an encoded [LinkPayload] by its content.
type LinkPayloadRef struct {
	Digest string `json:"digest" doc:"The first 16 bytes of its SHA-256, in hex"`
	Bytes  int    `json:"bytes"`
}

// LinkPayloadRefOf returns the reference of an encoded payload.
func LinkPayloadRefOf(encoded []byte) LinkPayloadRef {
	sum := sha256.Sum256(encoded)
	return LinkPayloadRef{Digest: hex.EncodeToString(sum[:16]), Bytes: len(encoded)}
}

// LinkPayloadSizes has the encoded size in bytes of each value of a [LinkPayload]. In a response, it accompanies a
// [LinkPayloadRef]. In a request, it replaces a payload that exceeds the cluster's limit.
type LinkPayloadSizes struct {
	Input   int `json:"input,omitempty"`
	Context int `json:"context,omitempty"`
	Result  int `json:"result,omitempty"`
}

// LinkUpload is a part of a payload that a later copy or report refers to.
type LinkUpload struct {
	LinkPayloadRef
	Offset int    `json:"offset,omitempty"`
	Text   string `json:"text,omitempty" doc:"Ignored unless the cluster has exactly offset bytes"`
}

// LinkDownload is a request for a part of a payload.
type LinkDownload struct {
	TaskID  string `json:"task_id"`
	Carrier bool   `json:"carrier,omitempty" doc:"The task is a carrier, and the payload is its copy's result"`
	Offset  int    `json:"offset,omitempty"`
}
