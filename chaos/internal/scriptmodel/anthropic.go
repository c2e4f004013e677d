package scriptmodel

import (
	"encoding/json"
	"net/http"
	"strconv"
)

type anthropic struct{}

func (anthropic) parse(body []byte, r *Request) error {
	var in struct {
		Model        string
		Stream       bool
		Tools        []struct{ Name string }
		OutputConfig struct{ Format json.RawMessage } `json:"output_config"`
		Messages     []struct {
			Role    string
			Content json.RawMessage
		}
	}
	if err := json.Unmarshal(body, &in); err != nil {
		return err
	}
	r.Model, r.stream, r.auxiliary = in.Model, in.Stream, in.OutputConfig.Format != nil
	for _, t := range in.Tools {
		r.Tools = append(r.Tools, t.Name)
	}
	for _, m := range in.Messages {
		var blocks []struct {
			Type, Text, Name string
			Input, Content   json.RawMessage
		}
		if json.Unmarshal(m.Content, &blocks) != nil {
			r.add(m.Role, textOf(m.Content))
		}
		for _, b := range blocks {
			switch b.Type {
			case "tool_use":
				r.add(Call, b.Name+" "+string(b.Input))
			case "tool_result":
				r.add(Result, textOf(b.Content))
			default:
				r.add(m.Role, b.Text)
			}
		}
	}
	return nil
}

func (anthropic) respond(w http.ResponseWriter, r Request, reply Reply, id string) {
	content, stop := []object{}, "end_turn"
	var events []object
	block := func(whole, start, delta object) {
		i := len(content)
		content = append(content, whole)
		events = append(events, object{"type": "content_block_start", "index": i, "content_block": start},
			object{"type": "content_block_delta", "index": i, "delta": delta}, object{"type": "content_block_stop", "index": i})
	}
	if reply.Text != "" {
		block(object{"type": "text", "text": reply.Text}, object{"type": "text", "text": ""}, object{"type": "text_delta", "text": reply.Text})
	}
	if name, input := reply.call(r.Tools); name != "" {
		use := func(input any) object {
			return object{"type": "tool_use", "id": "toolu_" + id, "name": name, "input": input}
		}
		block(use(input), use(object{}), object{"type": "input_json_delta", "partial_json": marshal(input)})
		stop = "tool_use"
	}
	usage := object{"input_tokens": reply.InputTokens, "output_tokens": reply.OutputTokens}
	message := object{"id": "msg_" + id, "type": "message", "role": "assistant", "model": r.Model,
		"content": content, "stop_reason": stop, "usage": usage}
	if !r.stream {
		writeJSON(w, http.StatusOK, message)
		return
	}
	// As in the real API, the number of output tokens is known only at the end.
	message["content"], message["stop_reason"] = []object{}, nil
	message["usage"] = object{"input_tokens": reply.InputTokens, "output_tokens": min(reply.OutputTokens, 1)}
	writeEvents(w, object{"type": "message_start", "message": message})
	writeEvents(w, events...)
	writeEvents(w, object{"type": "message_delta", "delta": object{"stop_reason": stop}, "usage": usage}, object{"type": "message_stop"})
}

func (anthropic) reject(w http.ResponseWriter, reply Reply) {
	kind := "api_error"
	switch {
	case reply.LimitSeconds > 0:
		kind = "rate_limit_error"
		w.Header().Set("Retry-After", strconv.Itoa(reply.LimitSeconds))
		w.Header().Set("Anthropic-Ratelimit-Unified-Status", "rejected")
		w.Header().Set("Anthropic-Ratelimit-Unified-Reset", strconv.FormatInt(reply.resetsAt(), 10))
		w.Header().Set("Anthropic-Ratelimit-Unified-Representative-Claim", "five_hour")
	case reply.Status == http.StatusUnauthorized:
		kind = "authentication_error"
	}
	writeJSON(w, reply.Status, object{"type": "error", "error": object{"type": kind, "message": http.StatusText(reply.Status)}})
}
