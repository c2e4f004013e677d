package mcpwire

import (
	"encoding/json"
	"errors"
)

// The codes of JSON-RPC errors.
const (
	CodeInvalidParams = -32602
	CodeInternalError = -32603

	codeParseError         = -32700
	codeInvalidRequest     = -32600
	codeMethodNotFound     = -32601
	codeServerError        = -32000
	codeHeaderMismatch     = -32020
	codeMissingCapability  = -32021
	codeUnsupportedVersion = -32022
	codeURLElicitation     = -32042
)

// detailsKey holds the details of a refusal in a result's _meta. Clients would check structuredContent against the
// tool's output schema.
const detailsKey = "dev.quorate/error"

// waitKey repeats the header Quorate-Wait, for clients that cannot read it.
const waitKey = "dev.quorate/wait"

// ToolError returns the response to a tool call that tells the model why the call failed. It is valid in every
// protocol revision. waitsFor may be empty.
func ToolError(id json.RawMessage, message string, details any, waitsFor string) any {
	meta := map[string]any{detailsKey: details}
	if waitsFor != "" {
		meta[waitKey] = waitsFor
	}
	return map[string]any{"jsonrpc": "2.0", "id": id, "result": map[string]any{
		"resultType": "complete",
		"isError":    true,
		"content":    []any{map[string]string{"type": "text", "text": message}},
		"_meta":      meta,
	}}
}

// RPCError returns the error response to any other message. id may be nil. malformed is the reason that the message
// could not be classified, or nil.
func RPCError(id json.RawMessage, malformed error, message string, details any) any {
	code := codeServerError
	switch {
	case errors.Is(malformed, ErrUnknownMethod):
		code = codeMethodNotFound
	case errors.Is(malformed, ErrHeaderMismatch):
		code = codeHeaderMismatch
	case malformed != nil:
		code = codeInvalidRequest
	}
	return map[string]any{"jsonrpc": "2.0", "id": id, "error": map[string]any{"code": code, "message": message, "data": details}}
}
