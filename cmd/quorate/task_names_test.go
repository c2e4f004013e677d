package main

import (
	"io"
	"slices"
	"strings"
	"testing"
)

func TestEveryTaskArgumentAcceptsAKey(t *testing.T) {
	parser, err := newParser(io.Discard, io.Discard, func(int) {})
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range parser.Model.Leaves(false) {
		if isWithin(command, []string{"crew"}) { // see crewFlags.find
			continue
		}
		values := slices.Clone(command.Positional)
		for _, f := range command.Flags {
			values = append(values, f.Value)
		}
		_, connects := command.Target.Addr().Interface().(connectable)
		for _, v := range values {
			namesTask := strings.HasPrefix(v.Help, "Task ID") || v.Flag != nil && v.Name == "task"
			if namesTask && !v.Tag.Has("task") || v.Tag.Has("task") && !connects {
				t.Errorf("%s: %s needs the tag task, and a command with apiFlags", command.Path(), v.Name)
			}
		}
	}
}
