//go:build e2e

package advicetest_test

func init() {
	settingCases = append(settingCases, adviceCase{"mandatory regulation", single, mandatoryRegulation})
}

func mandatoryRegulation(o *operator) {
	o.write("manifest.yaml", "{manifest_id: m, version: 1.0.0, audit_level: log, regulations: [{id: soc2, mandatory: true}]}")
	o.run("quorate compliance put manifest.yaml")
	o.run("quorate compliance example soc2-basics | quorate compliance put -")
	for _, fleet := range []string{"eu", "'*'"} {
		o.run("quorate compliance bind " + fleet + " m@1.0.0").shows(`"soc2"`)
		o.warned("mandatory regulations")
		o.follow("compliance bind", "PACK", "soc2-basics@1.1.0").shows("m@1.0.0, soc2-basics@1.1.0")
		o.cured("mandatory regulations")
	}
}
