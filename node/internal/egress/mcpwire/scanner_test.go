package mcpwire

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api/text"
)

var reports = map[string]Report{
	`{"jsonrpc":"2.0","error":{"code" : -32042 ,"data":{"code":1}}}`:                 {Outcome: RPCFailed, IsRPC: true, Code: -32042},
	`{"result":{"task":{"status":"working","taskId":"a\/\"b"}}}`:                     {Outcome: JobStarted, JobID: `a/"b`, JobStatus: JobWorking},
	`{"result":{"taskId":"a","status":"completed","resultType":"task"}}`:             {Outcome: JobStarted, JobID: "a", JobStatus: JobWorking},
	`{"result":{"result":{"isError":true},"taskId":"a","status":"completed"}}`:       {Outcome: Completed, JobID: "a", JobStatus: JobFailed},
	`{"params":{"taskId":"a","status":"failed"},"method":"notifications\/tasks"}`:    {Outcome: JobNotice, JobID: "a", JobStatus: JobFailed},
	`{"result":{"_meta":{"io.modelcontextprotocol/related-task":{"taskId":"a"}}}}`:   {Outcome: Completed, JobID: "a"},
	`{"result":{"structuredContent":{"task":{"taskId":"a"}},"task":[{"taskId":1}]}}`: {Outcome: Completed},
}

func reportOf(message string) Report {
	var w Watcher
	w.Feed([]byte(message))
	return w.Report()
}

func TestReport(t *testing.T) {
	for message, want := range reports {
		if got := reportOf(message); got != want {
			t.Errorf("%s: got %+v, want %+v", message, got, want)
		}
	}
	const longest = MaxJobIDBytes - len(`""`)
	for size, want := range map[int]int{longest: longest, longest + 1: 0} {
		if got := reportOf(`{"result":{"task":{"taskId":"` + strings.Repeat("x", size) + `"}}}`); got.Outcome != JobStarted || len(got.JobID) != want {
			t.Errorf("an ID of %d bytes: got outcome %d and %d bytes, want a job and %d", size, got.Outcome, len(got.JobID), want)
		}
	}
}

func TestJobRequestNamesOneJob(t *testing.T) {
	for other, accepted := range map[string]bool{"name": true, "taskID": false, "task_id": false} {
		m, err := Parse([]byte(`{"jsonrpc":"2.0","id":1,"method":"tasks/get","params":{"taskId":"a","` + other + `":"b"}}`))
		if (err == nil) != accepted || accepted && m.Name != "a" {
			t.Errorf("with %s: got job %q and %v, want accepted = %t for job a", other, m.Name, err, accepted)
		}
	}
}

// The scanner finds the same values as encoding/json.
func FuzzScanner(f *testing.F) {
	for message := range reports {
		f.Add([]byte(message))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		var s scanner
		for _, b := range message {
			s.next(b)
		}
		if len(message) > MaxJobIDBytes || text.JSON(message) != nil || checkKeys(message) != nil {
			return
		}
		var values [memberCount][]string
		var walk func(member, []byte)
		walk = func(at member, value []byte) {
			fields, _ := objectOf(value)
			for key, child := range children[at] {
				if field := fields[key]; field != nil {
					values[child] = append(values[child], string(field))
					walk(child, field)
				}
			}
		}
		walk(root, message)
		for m := root + 1; m < memberCount; m++ {
			want := strings.Join(values[m], "")
			isObject := strings.HasPrefix(want, "{")
			if isObject || strings.HasPrefix(want, "[") {
				want = ""
			}
			if len(values[m]) <= 1 && (s.scalars[m] != want || s.isObject[m] != isObject) {
				t.Errorf("member %d: got %q and object = %t, want %q", m, s.scalars[m], s.isObject[m], values[m])
			}
		}
	})
}
