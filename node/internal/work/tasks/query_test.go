package tasks

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// A field that is added to the filter fails this test until confirm knows it.
func TestReleasedLeaderIgnoresNoCondition(t *testing.T) {
	known := []string{"FleetID", "SessionID", "IdempotencyKey", "RollbackFailed", "Limit", "Cursor", "Last", "Brief", "Partial"}
	values := map[reflect.Kind]any{reflect.String: "x", reflect.Bool: true, reflect.Slice: []string{"x"}, reflect.Struct: time.Unix(1, 0),
		reflect.Pointer: new("x")}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[api.TaskFilter]()) {
		if slices.Contains(known, field.Name) {
			continue
		}
		var r listRequest
		reflect.ValueOf(&r.Filter).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(values[field.Type.Kind()]))
		unfiltered := listResponse{Tasks: []api.Task{{State: "completed", CreatedAt: time.Unix(2, 0)}}}
		if err := r.confirm(&unfiltered); err == nil && len(unfiltered.Tasks) > 0 {
			t.Errorf("%s: an unfiltered page was accepted", field.Name)
		}
	}
	if err := (&listRequest{Count: true}).confirm(&listResponse{}); err == nil {
		t.Error("a list was accepted as a count")
	}
}

func TestCursorHidesItsTask(t *testing.T) {
	key, id := []byte("key"), ledger.NewTaskID(2, 3, 4)
	want := position{kind: cursorCount, shard: 2, id: id[:], flags: shardSkipped, scanned: 5, counted: 6}
	got, err := openPosition(key, cursorCount, want.seal(key))
	visible, _ := problem.OpenCursor(key, cursorCount, want.seal(key))
	if err != nil || !reflect.DeepEqual(got, want) || bytes.Contains(visible.After, id[:]) {
		t.Errorf("%+v from %x, %v; want %+v from an encrypted ID", got, visible.After, err, want)
	}
}

func TestPositionInOtherShards(t *testing.T) {
	at := ledger.NewTaskID(2, 7, 1<<64-1)
	for shard := uint32(1); shard <= 3; shard++ {
		twin := ledger.NewTaskID(shard, 7, 1<<64-1)
		if follows := bytes.Compare(twin[:], positionIn(shard, at[:])) < 0; follows != (compareAge(twin, at) < 0) {
			t.Errorf("shard %d: on the next page: %v, want the opposite", shard, follows)
		}
	}
}

func TestGroupLimits(t *testing.T) {
	var groups taskGroups
	for i := range maxCountedGroups {
		groups.add(api.TaskGroup{Cause: fmt.Sprint(i), Count: i + 1})
	}
	if list := groups.largest(); !groups.full() || len(list) != api.MaxTaskGroups || list[0].Count != maxCountedGroups {
		t.Errorf("%d groups, first %+v; want the %d largest", len(list), list[0], api.MaxTaskGroups)
	}
}
