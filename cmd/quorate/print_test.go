package main

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
)

// Control characters in untrusted text are escaped in tables, JSON and errors.
func TestOutputIsEscaped(t *testing.T) {
	const name = "staging\x1b[2K\rdeploy\u009b2J\x7f"
	var out strings.Builder
	table(&out, "CAPABILITY STATE", [][]string{{name, "\x1b[31mlost\x1b[2J\x1b[0m"}})
	if want := `staging\x1b[2K\x0ddeploy\u009b2J\x7f  ` + "\x1b[31m" + `lost\x1b[2J` + "\x1b[0m\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("%q, want %q", out.String(), want)
	}
	out.Reset()
	if err := printJSON(&out, []string{name, "Größe €"}); err != nil {
		t.Fatal(err)
	}
	var back []string
	if err := json.Unmarshal([]byte(out.String()), &back); err != nil || back[0] != name || back[1] != "Größe €" || strings.ContainsAny(out.String(), "\u009b\x7f\x1b") {
		t.Errorf("%q, %v", out.String(), err)
	}
	out.Reset()
	report(&out, false, api.Errorf(422, 5, "invalid_task", api.RetryNo, "two\nlines of %s", name))
	if strings.Count(out.String(), "\n") != 2 || strings.ContainsAny(out.String(), "\x1b\r") {
		t.Errorf("%q", out.String())
	}
}

// Every string in the status, doctor and node output is escaped.
func TestClusterOutputIsEscaped(t *testing.T) {
	const name = "a\x1b[2J\r\u009bb"
	var out strings.Builder
	con := console{out: &out, err: &out}
	var (
		cluster api.Cluster
		doctor  api.Doctor
		members []api.ClusterNode
	)
	for _, v := range []any{&cluster, &doctor, &members} {
		fill(reflect.ValueOf(v).Elem(), name)
	}
	cluster.Nodes = append(cluster.Nodes, api.NodeStatus{NodeID: name, Role: "gateway"})
	members = append(members, api.ClusterNode{NodeID: name, State: api.NotAdmitted})
	for what, show := range map[string]func(){
		"status": func() { printStatus(con, &cluster) }, "doctor": func() { printDoctor(con, &doctor) }, "node list": func() { printMembers(con, members) },
	} {
		out.Reset()
		show()
		if !strings.Contains(out.String(), `a\x1b[2J\x0d\u009bb`) || strings.ContainsAny(out.String(), "\x1b\r\u009b") {
			t.Errorf("%s: %q", what, out.String())
		}
	}
}

// fill sets every string in v to s, and gives each slice and map one element.
func fill(v reflect.Value, s string) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(s)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), s)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				fill(v.Field(i), s)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), s)
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key, s)
		fill(value, s)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	}
}

// Color codes and multi-byte characters do not affect column alignment.
func TestTable(t *testing.T) {
	var out strings.Builder
	table(&out, "NODE STATE TERM", [][]string{{"n1", "\x1b[32malive\x1b[0m", "1"}, {"knöten", "lost", ""}})
	want := "NODE    STATE  TERM\nn1      \x1b[32malive\x1b[0m  1\nknöten  lost\n"
	if out.String() != want {
		t.Errorf("got\n%q, want\n%q", out.String(), want)
	}
}

func TestDeepJSONIsNotIndented(t *testing.T) {
	for depth, lines := range map[int]int{128: 257, 129: 1, 9000: 1} {
		var out strings.Builder
		err := printJSON(&out, json.RawMessage(strings.Repeat("[", depth)+`"\"[{"`+strings.Repeat("]", depth)))
		if got := strings.Count(out.String(), "\n"); err != nil || got != lines {
			t.Errorf("depth %d: %d lines, want %d: %v", depth, got, lines, err)
		}
	}
}
