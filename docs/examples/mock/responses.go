package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

const (
	reportOpening = "A report on %s.\n\nThe subject is older than it looks, and the sources agree on its outline. "
	reportEnding  = "They differ on the causes, which three recent studies trace to small effects that add up.\n\n" +
		"We recommend measuring before you decide. This text comes from a mock model."
	wordInterval = 80 * time.Millisecond
)

// A model streams a report in the format of OpenAI's Responses API. While it is paused, each report stops after its
// opening, which leaves time to kill a process. A report on the topic "Failure" ends there.
type model struct {
	paused atomic.Bool
	calls  atomic.Int64
}

func handleModel() {
	m := new(model)
	http.HandleFunc("POST /v1/responses", m.stream)
	http.HandleFunc("GET /model/calls", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, m.calls.Load()) })
	http.HandleFunc("POST /model/pause", func(http.ResponseWriter, *http.Request) { m.paused.Store(true) })
	http.HandleFunc("POST /model/resume", func(http.ResponseWriter, *http.Request) { m.paused.Store(false) })
}

func (m *model) stream(w http.ResponseWriter, r *http.Request) {
	var in struct{ Model, Input string }
	if !decode(w, r, &in) {
		return
	}
	m.calls.Add(1)
	w.Header().Set("Content-Type", "text/event-stream")
	send := func(event, field string, value any) {
		data, _ := json.Marshal(map[string]any{"type": event, field: value}) // plain values
		fmt.Fprintf(w, "event: %s\ndata: %s\n\n", event, data)
		_ = http.NewResponseController(w).Flush() // the caller may have been killed
	}
	write := func(text string) {
		for word := range strings.SplitAfterSeq(text, " ") {
			send("response.output_text.delta", "delta", word)
			time.Sleep(wordInterval)
		}
	}
	write(fmt.Sprintf(reportOpening, in.Input))
	if in.Input == "Failure" {
		send("response.incomplete", "response", map[string]any{"object": "response", "status": "incomplete", "model": in.Model})
		return
	}
	for m.paused.Load() && r.Context().Err() == nil {
		time.Sleep(wordInterval)
	}
	write(reportEnding)
	usage := map[string]int{"input_tokens": 20, "output_tokens": 500}
	send("response.completed", "response", map[string]any{"object": "response", "status": "completed", "model": in.Model, "usage": usage})
}
