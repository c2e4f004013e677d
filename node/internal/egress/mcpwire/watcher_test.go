package mcpwire

import (
	"strings"
	"testing"
)

var responses = map[string]Outcome{
	`{"id":1,"result":{"content":[],"isError":false}}`:                                Completed,
	`{"result":{"structuredContent":{"isError":true,"resultType":"input_required"}}}`: Completed,
	`{"result":{"content":[{"text":"\"isError\":true}} \\"}]},"error":null}`:          Completed,
	`{"result":{"content":[{"a":1,"b":2}],"isError" : true},"id":1}`:                  ToolFailed,
	`{"result":{"resultType":"input_required","requestState":"s"}}`:                   InputRequired,
	`{"id":1,"error":{"code":-32602,"data":{"result":{}}}}`:                           RPCFailed,
	`{"method":"notifications/progress","params":{"result":{}}}`:                      Unanswered,
	`{"id":1,"result":{"content":[]}`:                                                 Unanswered,
}

func TestWatcherFindsTheOutcomeAtTheLastByte(t *testing.T) {
	const earlier = ": {\"error\":{}}\nid: {\ndata: {\"id\":7,\"method\":\"ping\"}\n\ndata: {\"\n\nevent: message\ndata: "
	for response, want := range responses {
		stream := earlier + strings.Replace(response, "{", "{\ndata:", 1)
		for _, body := range []string{response, stream, strings.ReplaceAll(stream, "\n", "\r\n"), strings.ReplaceAll(stream, "\n", "\r")} {
			w := Watcher{Stream: body != response}
			early := w.Feed([]byte(body[:len(body)-1]))
			if got := w.Feed([]byte(body[len(body)-1:])); early != Unanswered || got != want {
				t.Errorf("%q: got %d and then %d, want %d at the last byte", body, early, got, want)
			}
		}
	}
}

// The outcome does not depend on how the body is split.
func FuzzWatcher(f *testing.F) {
	for response := range responses {
		f.Add([]byte(response), false)
		f.Add([]byte("data: "+response+"\r\n\r\n"), true)
	}
	f.Fuzz(func(t *testing.T, body []byte, stream bool) {
		whole, split := Watcher{Stream: stream}, Watcher{Stream: stream}
		for i := range body {
			split.Feed(body[i : i+1])
		}
		if got, want := split.Feed(nil), whole.Feed(body); got != want {
			t.Errorf("got %d byte by byte, want %d", got, want)
		}
	})
}
