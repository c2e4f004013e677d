//go:build e2e

package backlog

import (
	"crypto/rand"
	"encoding/json"
	"os"

	"github.com/quorate/quorate/chaos/internal/scriptmodel"
)

// acpMessage is a JSON-RPC message from the client.
type acpMessage struct {
	ID     json.RawMessage
	Method string
	Params struct {
		SessionID string
		Prompt    []struct{ Text string }
	}
	Result struct{ Outcome struct{ OptionID string } }
}

// acpStandIn imitates an agent that speaks version 1 of ACP. It asks for permission before each tool
// call. Like the real programs, opencode reports the conversation's cost, and gemini the turn's tokens.
func acpStandIn(agent string) error {
	in, c := json.NewDecoder(os.Stdin), newConversation(agent)
	for {
		var m acpMessage
		if in.Decode(&m) != nil {
			return nil
		}
		response := object{"jsonrpc": "2.0", "id": m.ID}
		switch m.Method {
		case "initialize":
			response["result"] = object{"protocolVersion": 1, "agentCapabilities": object{"loadSession": true}, "authMethods": []object{}}
		case "session/new":
			response["result"] = object{"sessionId": c.ID}
		case "session/load":
			if !c.resume(m.Params.SessionID) {
				response["error"] = object{"code": -32002, "message": "Session not found"}
				break
			}
			for _, old := range c.Messages {
				if old.Role == scriptmodel.Assistant {
					c.notifyText(old.Text)
				}
			}
			response["result"] = object{}
		case "session/prompt":
			input, output := c.InputTokens, c.OutputTokens
			c.turn(m.Params.Prompt[0].Text, func(r scriptmodel.Reply) (allow, more bool) { return c.acpStep(in, r), true })
			result := object{"stopReason": "end_turn"}
			if response["result"] = result; agent == "gemini" {
				tokens := object{"input_tokens": c.InputTokens - input, "output_tokens": c.OutputTokens - output}
				result["_meta"] = object{"quota": object{"model_usage": []object{{"model": scriptmodel.GeminiModel, "token_count": tokens}}}}
			}
		default:
			response["error"] = object{"code": -32601, "message": "Method not found"}
		}
		if m.ID != nil {
			emit(response)
		}
	}
}

// acpStep reports one reply of the model, and returns whether the client allows its tool call.
func (c *conversation) acpStep(in *json.Decoder, r scriptmodel.Reply) bool {
	if r.Text != "" {
		c.notifyText(r.Text)
		if c.Account == "opencode" {
			c.notify(object{"sessionUpdate": "usage_update", "used": r.InputTokens, "size": 200000, "cost": object{"amount": c.usd(), "currency": "USD"}})
		}
		return false
	}
	call := object{"sessionUpdate": "tool_call", "toolCallId": rand.Text(), "title": r.Shell + r.Write, "kind": "execute", "status": "pending"}
	if r.Write != "" {
		call["kind"], call["locations"] = "edit", []object{{"path": c.Dir + "/" + r.Write}}
	}
	c.notify(call)
	emit(object{"jsonrpc": "2.0", "id": 1, "method": "session/request_permission", "params": object{"sessionId": c.ID, "toolCall": call,
		"options": []object{{"optionId": "yes", "name": "Allow", "kind": "allow_once"}, {"optionId": "no", "name": "Reject", "kind": "reject_once"}}}})
	var answer acpMessage
	exitOn(in.Decode(&answer))
	return answer.Result.Outcome.OptionID == "yes"
}

func (c *conversation) notify(update object) {
	emit(object{"jsonrpc": "2.0", "method": "session/update", "params": object{"sessionId": c.ID, "update": update}})
}

func (c *conversation) notifyText(text string) {
	c.notify(object{"sessionUpdate": "agent_message_chunk", "content": object{"type": "text", "text": text}})
}
