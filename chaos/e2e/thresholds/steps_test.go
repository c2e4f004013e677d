//go:build e2e

package thresholds

import (
	"fmt"
	"strings"
)

func stepThresholds(p profile) []threshold {
	list := []threshold{
		{"step value", mib, "step_too_large", func(u *user, n int) error {
			return saveStep(u, object{"name": "s", "value": value(n)}, value(n))
		}},
		{"step name", 256, "invalid_step", func(u *user, n int) error {
			return saveStep(u, object{"name": text(n), "value": 1}, text(n))
		}},
		{"question", 16 * kib, "step_too_large", func(u *user, n int) error {
			return saveStep(u, object{"name": "s", "question": object{"text": text(n)}}, text(n))
		}},
		{"child input", p.payload, "payload_too_large", func(u *user, n int) error {
			child := object{"action": "child", "target": "x", "input": value(n)}
			return saveStep(u, object{"name": "s", "task": child}, `"kind":"child","state":"open"`)
		}},
		{"continuation input", p.payload, "payload_too_large", report("continue", "input", value)},
		{"steps in a request", 256, "too_many_steps", func(u *user, n int) error { return saveValues(u, u.lease(), "s", n, 1) }},
		valuesInRequest(p),
		{"signal", mib, "step_too_large", sendSignal},
		{"token stream", mib, "step_too_large", streamText},
		{"file part", 256 * kib, accepted, storeFile},
		{"file above a JSON body", 2*mib + 64*kib, accepted, storeFile},
	}
	if !p.bulk {
		return list
	}
	return append(list, []threshold{
		{"file", 64 * mib, "step_too_large", storeFile},
		{"values of a task", 64 * mib, "step_too_large", fillTask()},
	}...)
}

// valuesInRequest is limited by the size of a Raft command, unless --max-payload has raised that size.
func valuesInRequest(p profile) threshold {
	save := func(u *user, n int) error { return saveValues(u, u.lease(), "s", n, mib) }
	if p.payload == 4*mib {
		return threshold{"values in a request", 6 * mib, "step_too_large", save}
	}
	return threshold{"values in a request", 4 * mib, "payload_too_large", within(4*mib, save)}
}

func saveStep(u *user, step object, want string) error {
	l := u.lease()
	return u.stores(l.path+"/steps", l.with(object{"steps": []object{step}}), l.path+"/steps", want)
}

// saveValues saves total bytes in one request, in values of at most each bytes.
func saveValues(u *user, l lease, prefix string, total, each int) error {
	var steps []object
	for left := total; left > 0; left -= each {
		step := object{"name": fmt.Sprint(prefix, "-", len(steps)), "value": 1}
		if size := min(left, each); size > 1 {
			step["value"] = value(size)
		}
		steps = append(steps, step)
	}
	return u.call("POST", l.path+"/steps", l.with(object{"steps": steps}), nil)
}

// fillTask adds values to a task until it has n bytes. Both tries share the task, which halves the traffic.
func fillTask() func(*user, int) error {
	var l lease
	saved := 0
	return func(u *user, n int) error {
		if saved == 0 {
			l = u.lease()
		}
		for saved < n {
			size := min(n-saved, mib)
			if err := saveValues(u, l, fmt.Sprint(saved), size, mib); err != nil {
				return err
			}
			saved += size
		}
		return nil
	}
}

func sendSignal(u *user, n int) error {
	l, want := u.lease(), value(n)
	return u.stores(l.path+"/signals", object{"name": "s", "value": want}, l.path+"/steps", want)
}

func streamText(u *user, n int) error {
	l, all := u.lease(), text(n)
	for offset := 0; offset < n; offset += 64 * kib {
		end := min(offset+64*kib, n)
		var kept struct{ Next int }
		if err := u.call("POST", l.path+"/logs", l.with(object{"step": "s", "offset": offset, "text": all[offset:end]}), &kept); err != nil {
			return err
		}
		if kept.Next != end {
			return fmt.Errorf("the cluster has %d bytes of the stream, want %d", kept.Next, end)
		}
	}
	return nil
}

func storeFile(u *user, n int) error {
	l, want := u.lease(), text(n)
	path := l.path + "/files/export"
	upload := fmt.Sprintf("%s?agent_id=%s&epoch=%d", path, l.agent, l.epoch)
	if _, err := u.send(u.request("PUT", upload, "text/plain", strings.NewReader(want))); err != nil {
		return err
	}
	got, err := u.send(u.request("GET", path, "", nil))
	u.must(err)
	if string(got) != want {
		return fmt.Errorf("the download of %d bytes differs from the upload", len(got))
	}
	return nil
}
