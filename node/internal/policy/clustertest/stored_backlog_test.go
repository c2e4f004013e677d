//go:build integration

package clustertest_test

func init() {
	kindsWithoutExample["backlog_index"] = "it needs thousands of waiting tasks; see TestBacklogIndex in admin/clustertest"
}
