package scriptmodel

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strings"
)

type openAI struct{}

func (openAI) parse(body []byte, r *Request) error {
	var in struct {
		Model string
		Tools []struct{ Name, Type string }
		Text  struct{ Format json.RawMessage }
		Input []struct {
			Type, Role, Name                  string
			Content, Arguments, Input, Output json.RawMessage
		}
	}
	if err := json.Unmarshal(body, &in); err != nil {
		return err
	}
	r.Model, r.auxiliary = in.Model, in.Text.Format != nil
	for _, t := range in.Tools {
		r.Tools = append(r.Tools, cmp.Or(t.Name, t.Type))
	}
	for _, item := range in.Input {
		switch {
		case strings.HasSuffix(item.Type, "_call_output"):
			r.add(Result, textOf(item.Output))
		case strings.HasSuffix(item.Type, "_call"):
			r.add(Call, item.Name+" "+textOf(item.Arguments)+textOf(item.Input))
		case item.Role == Assistant, item.Role == User:
			r.add(item.Role, textOf(item.Content))
		default:
			r.add(System, textOf(item.Content))
		}
	}
	return nil
}

func (openAI) respond(w http.ResponseWriter, r Request, reply Reply, id string) {
	events := []object{{"type": "response.created", "response": object{"id": "resp_" + id}}}
	done := func(item object) { events = append(events, object{"type": "response.output_item.done", "item": item}) }
	if reply.Text != "" {
		done(object{"type": "message", "id": "msg_" + id, "role": "assistant", "content": []object{{"type": "output_text", "text": reply.Text}}})
	}
	if name, input := reply.call(r.Tools); name != "" {
		item := object{"type": "function_call", "call_id": "call_" + id, "name": name}
		if namespace, tool, ok := strings.Cut(name, "."); ok {
			item["namespace"], item["name"] = namespace, tool
		}
		if text, ok := input.(string); ok {
			item["type"], item["input"] = "custom_tool_call", text
		} else {
			item["arguments"] = marshal(input)
		}
		done(item)
	}
	usage := object{"input_tokens": reply.InputTokens, "output_tokens": reply.OutputTokens, "total_tokens": reply.InputTokens + reply.OutputTokens}
	writeEvents(w, append(events, object{"type": "response.completed", "response": object{"id": "resp_" + id, "usage": usage}})...)
}

func (openAI) reject(w http.ResponseWriter, reply Reply) {
	e := object{"type": "invalid_request_error", "message": http.StatusText(reply.Status)}
	if reply.LimitSeconds > 0 {
		e["type"], e["plan_type"], e["resets_at"] = "usage_limit_reached", "plus", reply.resetsAt()
	}
	writeJSON(w, reply.Status, object{"error": e})
}
