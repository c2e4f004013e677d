package compliance

import "testing"

func TestAlwaysRefuses(t *testing.T) {
	const selected = `trigger: {verbs: ["crm:*"]}, `
	for rule, want := range map[string]bool{
		selected + `validations: [{cel: "false"}]`:                                         true,
		selected + `validations: [{field: target, in: [search]}]`:                          true,
		selected + `validations: [{cel: "task.fleet_id == 'admins'"}]`:                     true,
		selected + `validations: [{cel: "task.input.n < 5 && task.target == 'search'"}]`:   true,
		selected + `validations: [{field: input.n, exists: true}, {cel: "false"}]`:         true,
		selected + `validations: [{field: target, in: [drop]}]`:                            false,
		selected + `validations: [{field: input.n, exists: true}]`:                         false,
		selected + `validations: [{field: agent_id, equals: a}]`:                           false,
		selected + `validations: [{cel: "has(task.input.n)"}]`:                             false,
		selected + `validations: [{cel: "has(task.input)"}]`:                               false,
		selected + `validations: [{cel: "'input' in task"}]`:                               false,
		selected + `validations: [{cel: "task.input.ids.all(x, x < 5)"}]`:                  false,
		selected + `validations: [{cel: "task['input'].to.matches('^a')"}]`:                false,
		selected + `validations: [{cel: "task.input.n + 1 < 5 || task.target == 'find'"}]`: false,
		selected + `validations: [{cel: "false"}], on_violation: require_approval`:         false,
		`trigger: {verbs: ["crm:other"]}, validations: [{cel: "false"}]`:                   false,
		`trigger: {data_classification: [personal]}, validations: [{cel: "false"}]`:        false,
	} {
		pack, err := Parse([]byte("pack: p\nversion: '1'\nrules:\n  - {id: r, message: m, " + rule + "}\n"))
		if err != nil {
			t.Fatalf("%s: %v", rule, err)
		}
		if got := pack.AlwaysRefuses("default", "crm", "drop"); got != want {
			t.Errorf("%s: got %t, want %t", rule, got, want)
		}
	}
}
