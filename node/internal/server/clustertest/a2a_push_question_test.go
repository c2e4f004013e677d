//go:build integration

package clustertest_test

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestA2APushShowsTheSubscribersQuestions(t *testing.T) {
	withA2A(t, func(t *testing.T, f *a2aFixture) {
		var last atomic.Value
		receiver, _ := f.c.Mock(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			last.Store(string(body))
		}))
		expect := func(after time.Duration, state, text string) {
			t.Helper()
			f.c.Advance(after)
			got, _ := last.Load().(string)
			if !strings.Contains(got, state) || !strings.Contains(got, text) || strings.Contains(got, "Secret?") {
				t.Fatalf("the last push is %s, want %s with %q", got, state, text)
			}
		}
		id := f.submitReview("m").At("task.id")
		reply := func(message string) {
			f.call("SendMessage", `{"message":{"messageId":"`+message+`","taskId":"`+id+`","role":1,"parts":[{"text":"a"}]},"configuration":{"returnImmediately":true}}`)
		}
		f.call("CreateTaskPushNotificationConfig", `{"task_id":"`+id+`","url":"`+receiver+`"}`)
		l := f.lease()
		f.c.ExpectCode("", nodetest.Err(f.n.SaveSteps(t.Context(), id, api.StepsRequest{AgentID: "bot", Epoch: l.Epoch, Steps: []api.StepRequest{
			{Name: "private", Question: &api.Question{Text: "Secret?", To: "ann"}},
			{Name: "one", Question: &api.Question{Text: "First?"}},
			{Name: "two", Question: &api.Question{Text: "Second?"}},
		}})))
		f.c.ExpectCode("", nodetest.Err(f.n.Suspend(t.Context(), id, api.SuspendRequest{AgentID: "bot", Epoch: l.Epoch, Names: []string{"private"}})))
		expect(5*time.Second, "INPUT_REQUIRED", "First?")
		reply("r1")
		expect(70*time.Second, "INPUT_REQUIRED", "Second?") // the task's state has not changed
		reply("r2")
		expect(70*time.Second, "SUBMITTED", "")
	})
}
