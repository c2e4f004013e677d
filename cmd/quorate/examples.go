package main

import "github.com/alecthomas/kong"

// maxGroupExamples limits the examples that a command group borrows from its subcommands.
const maxGroupExamples = 3

// examplesOf returns the examples for a command's help and man page. A command group that has no examples
// borrows one from each of its first few subcommands.
func examplesOf(command *kong.Node) []string {
	if own := examples[command.Path()]; len(own) > 0 {
		return own
	}
	var list []string
	for _, c := range command.Children {
		if sub := examplesOf(c); !c.Hidden && len(sub) > 0 && len(list) < maxGroupExamples {
			list = append(list, sub[0])
		}
	}
	return list
}

// examples maps a command's path to its example command lines. TestExamples checks that every
// visible command has one and that each one parses.
var examples = map[string][]string{
	"":           {"quorate dev", "quorate submit --help"},
	"dev":        {"quorate dev", "quorate dev --nodes 1 --data-dir ./data"},
	"connect":    {"quorate connect --dry-run", "quorate connect claude-code codex --yes"},
	"apply":      {"quorate apply -f teams.yaml --dry-run", "quorate apply -f config/ --prune"},
	"export":     {"quorate export > cluster.yaml", "quorate export --fleet web --json"},
	"disconnect": {"quorate disconnect", "quorate disconnect codex --dry-run"},
	"login": {
		`quorate login https://n1:7700 --authority "$FINGERPRINT" < ann.token`,
		"quorate login --forget staging",
	},
	"console": {"quorate console", "quorate console --print"},

	"submit": {
		`quorate submit echo:hello --input '{"n":1}' --wait`,
		"quorate submit --file tasks.jsonl --priority high",
		"quorate submit chat:reply --affinity conversation-42 --affinity-wait 10s",
		"quorate submit export:data --limit export --limit-key acme",
	},

	"crew status": {"quorate crew status --json"},

	"task list": {"quorate task list --state awaiting_approval", "quorate task list --last 10"},
	"task get":  {`quorate task get "$TASK" --json`},
	"task cancel": {
		`quorate task cancel "$TASK" --reason 'no longer needed'`,
		"quorate task cancel --session release-42",
	},
	"task retry":     {`quorate task retry "$TASK"`, `quorate task retry "$TASK" --from-step plan`},
	"task steps":     {`quorate task steps "$TASK"`},
	"task signal":    {`quorate task signal "$TASK" paid '{"cents":1200}' --key invoice-17`},
	"task questions": {"quorate task questions --to ann"},
	"task answer":    {`quorate task answer "$TASK" 'the history'`, `quorate task answer "$TASK" budget 500`},
	"task watch":     {`quorate task watch "$TASK"`},
	"task why":       {`quorate task why "$TASK"`},
	"task logs":      {`quorate task logs --follow "$TASK"`},
	"task stream":    {`quorate task stream "$TASK"`},
	"task file":      {`quorate task file "$TASK" all.csv -o export.csv`},
	"task ticket":    {`quorate task ticket "$TASK" --origin https://app.example.com --ttl 1h`},
	"task complete":  {`quorate task complete "$TASK" --result '{"signed":true}'`},
	"task fail":      {`quorate task fail "$TASK" --error 'invalid input' --no-retry`},
	"task release":   {"quorate task release --after 10m --not-done --reason 'rate limited'"},
	"task approve":   {`quorate task approve "$TASK" --reason 'reviewed the plan'`},
	"task reject":    {`quorate task reject "$TASK" --reason 'change freeze'`},
	"task resolve":   {`quorate task resolve "$TASK" --as completed --evidence 'v42 is live'`},
	"task rollback": {
		`quorate task rollback "$TASK" --reason 'bad release'`,
		"quorate task rollback --session release-42",
	},
	"step":       {"quorate step fetch -- curl -fsS https://example.com/data.json"},
	"action run": {"quorate action run --verb deploy:web --key v42 --verify check -- ./deploy.sh 42"},
	"agent run": {
		"quorate agent run --id echo --can 'echo:*' -- cat",
		"quorate agent run --id ci --can test:go --max 4 --timeout 10m -- ./test.sh",
	},
	"agent add":         {"quorate agent add --a2a https://agents.example.org --id translator"},
	"agent list":        {"quorate agent list", "quorate agent list --can test:go"},
	"agent get":         {"quorate agent get reviewer-1"},
	"agent deregister":  {"quorate agent deregister translator"},
	"agent test":        {"quorate agent test reviewer-1 --out report.json"},
	"agent certificate": {"quorate agent certificate reviewer-1 --out reviewer-1.proof"},
	"agent demand":      {"quorate agent demand --fleet prod --for 'deploy:*=certified' --cases deploys.jsonl --min-score 0.95"},
	"agent leaders":     {"quorate agent leaders --fleet prod"},
	"agent autonomy":    {"quorate agent autonomy --fleet prod --tier trusted --min-evidence 20"},
	"agent evidence":    {"quorate agent evidence builder-01"},
	"task judge":        {`quorate task judge "$TASK" wrong --reason 'the total is 18'`},

	"reservation hold": {
		"quorate reservation hold --agent a1 --reason 'fix checkout' src/cart.go",
		"quorate reservation hold --agent a1 --name deploy:staging --wait 10m",
	},
	"reservation list":    {"quorate reservation list src/cart.go"},
	"reservation release": {"quorate reservation release --agent a1 src/cart.go"},
	"reservation rule":    {"quorate reservation rule --fleet prod --strict"},
	"reserve":             {"quorate reserve --agent a1 src/cart.go"},
	"reservations":        {"quorate reservations --agent a1"},
	"release":             {"quorate release --agent a1 src/cart.go"},
	"handoff give":        {`quorate handoff give reviewer-1 --task-id "$TASK" --pending 'add tests' --wait`},
	"handoff inbox":       {"quorate handoff inbox --for ann"},
	"handoff accept":      {`quorate handoff accept "$HANDOFF" --by ann`},
	"handoff refuse":      {`quorate handoff refuse "$HANDOFF" --reason 'on call this week'`},
	"handoff withdraw":    {`quorate handoff withdraw "$HANDOFF"`},
	"message send": {
		"quorate message send reviewer-1 'Please skip the vendor directory.'",
		"quorate message send ann 'May I deploy?' --person --agent-id a1",
	},
	"message read":   {"quorate message read --by ann"},
	"pitfall report": {"quorate pitfall report git 'push rejected' --fix 'git pull --rebase' --agent a1"},
	"pitfall find":   {"quorate pitfall find push rejected"},
	"pitfall remove": {`quorate pitfall remove "$PITFALL" --reason obsolete`},

	"gate put": {
		"quorate gate put tests --capability 'write:*' --expression result.tests_passed",
		"quorate gate put reviewed --schema change.schema.json --check review",
	},
	"gate list":   {"quorate gate list"},
	"gate remove": {"quorate gate remove tests"},
	"eval": {
		"quorate eval cases.jsonl --wrong",
		"quorate eval gsm8k.jsonl --capability answer:math --first 50 --threshold 90%",
		"quorate eval cases.csv --capability answer:math --expect-field total --scorer numeric --each-agent",
		"quorate eval promptfooconfig.yaml --capability write:reply --judge review:reply",
		"quorate eval cases.jsonl --against v1=answer:old --against v2=answer:new",
	},
	"blueprint match":     {"quorate blueprint match", "quorate blueprint match --ram 64 --gpu nvidia"},
	"blueprint list":      {"quorate blueprint list --all"},
	"blueprint submit":    {"quorate blueprint submit small.md"},
	"blueprint verify":    {"quorate blueprint verify small --agent gpu-1", "quorate blueprint verify small 'Debian 13, 32 GB, RTX 4090'"},
	"blueprint agent":     {"quorate blueprint agent small --id gpu-1"},
	"blueprint get":       {"quorate blueprint get small"},
	"blueprint remove":    {"quorate blueprint remove small"},
	"compliance list":     {"quorate compliance list"},
	"compliance show":     {"quorate compliance show gdpr-basics@1.1.0"},
	"compliance put":      {"quorate compliance put pack.yaml"},
	"compliance remove":   {"quorate compliance remove gdpr-basics@1.1.0"},
	"compliance bind":     {"quorate compliance bind eu gdpr-basics@1.1.0"},
	"compliance validate": {"quorate compliance validate task.json --try pack.yaml"},
	"compliance example":  {"quorate compliance example soc2-basics > pack.yaml"},
	"compliance replay": {
		"quorate compliance replay pack.yaml --period 2026-11",
		"quorate compliance replay --gate gate.json",
	},
	"compliance report": {"quorate compliance report --regulation gdpr --period 2026-11 > report.html"},
	"ledger log": {
		`quorate ledger log --task "$TASK"`,
		"quorate ledger log --verb approve --from 2026-11-01T00:00:00Z",
	},
	"ledger verify":     {"quorate ledger verify --all", "quorate ledger verify audit.jsonl --keys trusted.keys"},
	"ledger export":     {"quorate ledger export --out audit.jsonl", "quorate ledger export --fleet prod > prod.jsonl"},
	"ledger prove":      {"quorate ledger prove 1/42 > record.proof"},
	"ledger checkpoint": {"quorate ledger checkpoint > audit.checkpoint"},
	"ledger erase":      {`quorate ledger erase "$TASK" --reason 'GDPR erasure request'`},
	"ledger retention":  {"quorate ledger retention --fleet prod --tasks 7d --records 90d"},
	"ledger archive":    {"quorate ledger archive", "quorate ledger archive --list"},
	"ledger keys":       {"quorate ledger keys > trusted.keys"},

	"schedule put":    {`quorate schedule put nightly export:all --cron "30 2 * * *" --zone Europe/Berlin`, `quorate schedule put poll:inbox --cron "@every 90s"`},
	"schedule list":   {"quorate schedule list --fleet payments"},
	"schedule get":    {"quorate schedule get nightly"},
	"schedule pause":  {"quorate schedule pause nightly"},
	"schedule resume": {"quorate schedule resume nightly"},
	"schedule remove": {"quorate schedule remove nightly"},

	"fleet put":      {"quorate fleet put payments --weight 2 --max-waiting-tasks 10000", "quorate fleet put payments --pool gpu"},
	"fleet list":     {"quorate fleet list"},
	"fleet get":      {"quorate fleet get payments"},
	"fleet close":    {"quorate fleet close payments --dry-run"},
	"fleet remove":   {"quorate fleet remove payments"},
	"fleet settings": {"quorate fleet settings --require-declared"},

	"token create": {"quorate token create --name ann --role approver --ttl 90d > ann.token"},
	"token list":   {"quorate token list"},
	"token revoke": {"quorate token revoke ann"},
	"credential put": {
		"quorate credential put anthropic --preset anthropic < anthropic.key",
		"quorate credential put github --origin https://api.github.com \\\n    --header 'Authorization: Bearer @-' --allow 'GET /repos/**' < github.token",
	},
	"credential list":   {"quorate credential list"},
	"credential get":    {"quorate credential get github"},
	"credential price":  {"quorate credential price openai gpt-5-2025-08-07"},
	"credential remove": {"quorate credential remove github"},
	"limit set":         {"quorate limit set export --running 20 --running-each 2 --starts-each 10 --per 1m"},
	"limit get":         {"quorate limit get export"},
	"limit list":        {"quorate limit list"},
	"limit remove":      {"quorate limit remove export"},
	"budget set":        {"quorate budget set models --credential anthropic --each --calls 60 --money 10", "quorate budget set prod --fleet prod --money-per-month 2000 --money-per-task 5"},
	"budget list":       {"quorate budget list"},
	"budget costs":      {"quorate budget costs --days 7 --by day,model", "quorate budget costs --by task --top 10", "quorate budget costs --from 2026-11-01 --to 2026-11-30 --csv"},
	"budget remove":     {"quorate budget remove models"},
	"webhook add":       {"quorate webhook add ci https://ci.example.org/quorate --state failed"},
	"webhook list":      {"quorate webhook list"},
	"webhook remove":    {"quorate webhook remove ci"},
	"webhook test":      {"quorate webhook test ci"},
	"webhook failed":    {"quorate webhook failed ci"},
	"webhook redeliver": {"quorate webhook redeliver ci --all", "quorate webhook redeliver ci 3-1042"},
	"webhook discard":   {"quorate webhook discard ci 3-1042"},
	"webhook allow":     {"quorate webhook allow ci.internal 10.0.0.7"},
	"local":             {"quorate local --listen 127.0.0.1:7799", "quorate local --mcp"},

	"start": {
		"quorate start --data-dir ./data --bootstrap-expect 1",
		"quorate start --data-dir /var/lib/quorate --cluster-key quorate.key \\\n    --api 0.0.0.0 --peer 0.0.0.0 --gossip 0.0.0.0 --join n1,n2,n3",
	},
	"status":              {"quorate status", "quorate status --watch"},
	"doctor":              {"quorate doctor", "quorate doctor --api unix:/var/lib/quorate/admin.sock"},
	"node list":           {"quorate node list"},
	"node add":            {"quorate node add n4"},
	"node join":           {"quorate node join --data-dir /var/lib/quorate < invitation.txt"},
	"node promote":        {"quorate node promote n4"},
	"node maintain":       {"quorate node maintain n2"},
	"node drain":          {"quorate node drain n2 --wait 10m"},
	"node remove":         {"quorate node remove n2 --wait 10m"},
	"keygen":              {"quorate keygen > quorate.key"},
	"cluster ca":          {"quorate cluster ca > ca.pem", "quorate cluster ca --key quorate.key > ca.pem"},
	"cluster replication": {"quorate cluster replication 5 --wait 10m"},
	"cluster rotate-key":  {"quorate cluster rotate-key --out new.key"},
	"backup":              {"quorate backup /backups/", "quorate backup - | gzip > prod.qbk.gz", "quorate backup verify prod.qbk"},
	"backup create":       {"quorate backup create /backups/ --api unix:/var/lib/quorate/admin.sock"},
	"backup verify":       {"quorate backup verify prod.qbk", "gunzip < prod.qbk.gz | quorate backup verify -"},
	"restore": {
		"quorate restore --check prod.qbk",
		"quorate restore prod.qbk --data-dir restored --cluster-key quorate.key \\\n    --member n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3",
		"quorate restore --from-survivor /var/lib/quorate --data-dir restored",
	},

	"bench lifecycle":    {"quorate bench lifecycle --duration 30s --secure"},
	"bench fleet":        {"quorate bench fleet --workload working --secure", "quorate bench fleet --workload connect --agents 1000 --kill"},
	"bench curve":        {"quorate bench curve --rates 1000,4000,16000 --plot latency.svg"},
	"bench raftstore":    {"quorate bench raftstore --shards 1,8"},
	"bench idle":         {"quorate bench idle --preset edge --agents 100"},
	"bench edge":         {"quorate bench edge", "quorate bench edge --program ./sensor --dir /mnt/sdcard --json"},
	"bench affinity":     {"quorate bench affinity", "quorate bench affinity --load 80 --cold-start 40ms --json"},
	"bench routing":      {"quorate bench routing --seed 7", "quorate bench routing --agents 12 --tasks 6000 --json"},
	"bench skew":         {"quorate bench skew --turns 5"},
	"bench actions":      {"quorate bench actions --rate 1000"},
	"bench submits":      {"quorate bench submits --batch 64 --payload 1024"},
	"bench calls":        {"quorate bench calls --connections 32"},
	"bench reservations": {"quorate bench reservations --repositories 10"},
	"bench suite":        {"quorate bench suite --workloads levels,failover --out results"},
	"bench compare":      {"quorate bench compare before/results.jsonl after/results.jsonl"},
	"bench sched":        {"quorate bench sched --rounds 3"},
	"chaos demo":         {"quorate chaos demo"},
	"chaos agents":       {"quorate chaos agents"},
	"chaos run":          {"quorate chaos run --seed 1 --duration 10m", "quorate chaos run --binary ./quorate-previous"},
	"chaos sim":          {"quorate chaos sim --seed 1 --seeds 100"},
	"hook event":         {"quorate hook event < event.json"},
	"hook install-git":   {"quorate hook install-git", "quorate hook install-git --remove"},
	"completion": {
		"source <(quorate completion bash)",
		"source <(quorate completion zsh)",
		"quorate completion fish | source",
	},
	"version": {"quorate version --json"},
	"help":    {"quorate help task why", "quorate help concepts", "quorate help no_leader"},
}
