package shell

import (
	"slices"

	"github.com/quorate/quorate/node/api/cmdpattern"
)

// Builtin returns the built-in patterns.
func Builtin() []cmdpattern.Pattern { return slices.Clone(builtin) }

// valuedOptions lists options whose value must not be mistaken for a subcommand or a target.
var valuedOptions = map[string]string{
	"make gmake":                   "-C -f -I -o -W --directory --file --makefile",
	"just task rake mage mise":     "-f -d -t --justfile --working-directory --dir --taskfile",
	"npm":                          nodeValued + " -w --tag --otp",
	"pnpm yarn bun turbo lerna nx": nodeValued + " --scope --projects --tag",
	"git":                          "-C -c --git-dir --work-tree -o --push-option -m",
	"gh glab":                      "-R --repo -t --title -b --body -n --notes -X --method",
	"kubectl oc helm":              kubeValued,
	"docker podman":                "-H --host --context -f --file -t --tag --name --target -o --output",
	"mvn mvnw":                     "-pl --projects -P -f -s",
	"gradle gradlew":               "-x --exclude-task -p --project-dir --tests",
	"cargo":                        "-p --package --bin --example --manifest-path",
	"aws":                          "--profile --region --query --output",
	"vercel vc":                    "-t --token -S --scope --cwd -e --env -b --build-env --target -m --meta -A --local-config",
	"psql mysql mariadb":           "-c --command -e --execute",
	"quorate":                      "--config --api --token --fleet",
}

// inlineSQL is the program name under which the statements of inline code, as in python -c, are matched.
const inlineSQL = "inline-sql"

// Terms that several patterns share.
const (
	notTests  = "|!test|!test.*|!test-*|!test_*|!*-test|!*-test.*|!*_test.*|!*tests.*|!pytest|!py.test|!unittest|!vitest|!ctest"
	deploys   = "deploy|deploy-*|deploy_*|deploy:*|deploy.*|*-deploy|*_deploy|*:deploy|*-deploy.*|*_deploy.*|*:deploy:*|redeploy|redeploy.*|undeploy|deployprod*|deploystag*|!*=*"
	publishes = "publish|publish-*|publish_*|publish:*|publish.*|*-publish|*_publish|*:publish|*-publish.*|release|release.*|release:*|docker-push|docker:push|push-image*|!*=*"
	drops     = "db:drop*|db:reset*|db:purge*|db:wipe|db:truncate_all|db:schema:load|db:migrate:reset|db:seed:replant|db-drop|db-reset|drop-db*|drop_db*|reset-db*|reset_db*|dropdb|resetdb|migrate:fresh|migrate:reset|migrate:refresh|schema:drop|ecto.drop|ecto.reset|doctrine:database:drop|doctrine:schema:drop"
	runners   = "make|gmake|just|task|rake|mage|invoke|inv|fab|nox|tox|gulp|grunt|turbo|lerna|nx|moon|npm-run-all|run-s|run-p|poe"
	notPrint  = " !-n|!--just-print|!--recon|!--dry|!--list|!--show|!--summary|!--question|!-T|!--tasks"
	scripts   = "npm|composer|deno|mise|bazel|lerna run|run-script|task "
	databases = "psql|pgcli|mysql|mariadb|mycli|sqlite3|sqlite|litecli|duckdb|sqlcmd|sqlplus|cqlsh|clickhouse|clickhouse-client|cockroach|usql|snowsql|snow|bq|trino|presto|" +
		"beeline|spark-sql|influx|turso|wrangler|prisma|supabase|pscale|heroku|manage.py|rails|" + inlineSQL
)

// builtin is ordered: the first pattern that matches a command decides its verb. See also withoutChecks.
var builtin = slices.Concat(
	withVerb("force-push",
		"git push -f|--force|--force-with-lease|--mirror|--delete|-d|--prune !-n",
		"git push ... +*|:*|!: !-n",
		"gh repo sync --force",
		"gh api *git/refs/* force=true",
		"gh api *git/refs/* -X=DELETE|--method=DELETE",
		"hg push -f|--force",
	),
	withVerb("drop",
		"dropdb|dropuser",
		"mysqladmin|mariadb-admin ... drop",
		"pg_restore -c|--clean -d|--dbname",
		"mongorestore --drop",
		"redis-cli|valkey-cli|keydb-cli flushall|flushdb",
		"prisma migrate reset",
		"prisma db push --force-reset|--accept-data-loss",
		"drizzle-kit push|push:* --force",
		"supabase db reset",
		"rails|rake|artisan|sail|mix|console|sequelize|sequelize-cli|typeorm|typeorm-ts-node-*|ace ... "+drops,
		"sequelize|sequelize-cli db:migrate:undo:all",
		runners+" ... "+drops+notPrint,
		scripts+drops,
		drops,
		"manage.py|django-admin|django flush|reset_db|reset_schema",
		"manage.py|django-admin|django migrate * zero",
		"alembic downgrade base !--sql",
		"knex migrate:rollback --all",
		"flyway ... clean",
		"liquibase ... dropall|drop-all",
		"dbmate|migrate|goose ... drop|reset",
		"sqlx|diesel database|db drop|reset",
		"atlas schema clean",
		"dotnet ef database drop",
		"wp db drop|reset|clean",
		"heroku pg:reset",
		"turso db destroy",
		"pscale|neonctl database|databases|branch|branches delete",
		"wrangler d1|kv|r2 ... delete",
		"firebase firestore:delete|database:remove",
		"bq rm",
		"gh|glab repo delete",
		"aws rds|dynamodb|redshift|docdb|elasticache delete-db-*|delete-table|delete-cluster|delete-cache-cluster",
		"aws s3 rb",
		"aws s3 rm --recursive",
		"aws s3api delete-bucket",
		"gcloud sql|spanner|firestore|bigtable ... delete",
		"az sql|postgres|mysql|cosmosdb ... delete",
		"kafka-topics|kafka-topics.sh --delete",
	),
	[]cmdpattern.Pattern{
		{Verb: "drop", Match: databases, SQL: "drop table|database|schema|keyspace|owned|view|materialized|measurement"},
		{Verb: "drop", Match: databases, SQL: "truncate *"},
		{Verb: "drop", Match: databases, SQL: "alter table ... drop column|partition"},
		{Verb: "drop", Match: databases, SQL: "delete from * !where"},
		{Verb: "drop", Match: databases, SQL: "delete from ... where 1|true !and"},
		{Verb: "drop", Match: "mongo|mongosh", SQL: "... db ... drop|dropdatabase"},
		{Verb: "drop", Match: "redis-cli|valkey-cli|keydb-cli !get|!set|!keys|!help|!command|!acl", SQL: "flushall|flushdb"},
	},
	withVerb("publish",
		"npm|pnpm|yarn|bun|lerna|changeset|jsr|deno|vsce|ovsx|uv|poetry|hatch|flit|pdm|rye|maturin|pkg-pr-new publish|unpublish|deprecate",
		"npm dist-tag add|rm",
		"yarn npm publish",
		"yarn workspaces foreach ... publish",
		"semantic-release|release-it|np !-d|!--preview|!--noop",
		"nx release",
		"cargo publish|yank !-n",
		"cargo +* publish|yank !-n",
		"cargo release -x|--execute",
		"twine|maturin|anaconda|cabal|stack|conan|snapcraft|hf|huggingface-cli upload",
		"setup.py ... upload",
		"gem push|yank",
		"dotnet nuget push|delete",
		"nuget|choco|oras|crane|buildah|helm|buf push",
		"mix hex.publish",
		"dart|flutter pub publish !-n",
		"pod trunk|repo push",
		"mvn|mvnw ... deploy|deploy:*|release:perform|jib:build",
		"gradle|gradlew|sbt ... publish*|*:publish*|jib|uploadarchives|!*local !-m",
		"docker|podman|nerdctl|docker-compose push",
		"docker|podman image|manifest|compose push",
		"docker|docker-compose|depot build|buildx|bake|compose --push",
		"docker build|buildx -o=*push=true*|--output=*push=true*|-o=type=registry*|--output=type=registry*",
		"docker buildx imagetools create",
		"skopeo|crane copy|cp|sync|delete",
		"ko build|publish !-L|!--local|!--push=false",
		"gh|glab release create|upload|edit|delete|delete-asset",
		"goreleaser release !--snapshot|!--skip=*publish*|!--skip-publish",
		"goreleaser --clean|--rm-dist !--snapshot|!--skip=*publish*|!--skip-publish !build",
		"eas submit|update",
		"expo|wasm-pack|melos|fern|forge publish",
		"az acr build|import",
		"gcloud builds submit",
		"fastlane ... release|beta|deliver|pilot|supply|upload_*",
	),
	withVerb("deploy",
		"kubectl|oc apply|create|delete|replace|patch|edit|scale|autoscale|set|expose|run|drain|cordon|uncordon|taint|label|annotate !view-last-applied",
		"kubectl|oc rollout restart|undo|pause|resume",
		"helm install|upgrade|uninstall|delete|rollback",
		"helmfile apply|sync|destroy|delete",
		"argocd app sync|rollback|delete|create|set",
		"flux reconcile|bootstrap|install|uninstall",
		"skaffold run|delete|apply",
		"istioctl install|uninstall|upgrade",
		"eksctl create|delete|upgrade|scale",
		"terraform|tofu|terragrunt|terraspace apply|destroy|import",
		"terraform|tofu|terragrunt state rm|push|mv",
		"terragrunt run|run-all apply|destroy",
		"pulumi up|update|destroy|down !--preview-only",
		"cdk|aws-cdk|cdktf|sst|serverless|sls|sam destroy|remove|delete|rollback|bootstrap|sync",
		"ansible-playbook !--check|!-C|!--syntax-check|!--list-*",
		"nomad run|stop",
		"nomad job run|stop|revert",
		"docker stack deploy|rm",
		"docker service create|update|rm|scale|rollback",
		"vercel|vc --prod|--target=production !build|!pull|!env|!ls|!list|!logs|!inspect|!dev",
		"vercel|vc !* !--version|!-v",
		"vercel|vc --yes|-y|--prebuilt !build|!pull|!env|!link|!ls|!list|!dev",
		"vercel|vc promote|rollback|redeploy|remove|rm|.",
		"wrangler publish|rollback|delete",
		"wrangler pages|versions|triggers deploy|publish",
		"fly|flyctl launch|scale|destroy !show !--no-deploy",
		"fly|flyctl apps destroy|restart",
		"railway|azd up|down|redeploy",
		"heroku container:release|container:push|rollback|releases:rollback|apps:destroy|pipelines:promote",
		"git push heroku|dokku !-n",
		"amplify push|publish",
		"supabase db|config push",
		"supabase functions deploy",
		"prisma migrate deploy",
		"cf push",
		"aws cloudformation deploy|create-stack|update-stack|delete-stack|execute-change-set",
		"aws lambda update-function-*|create-function|delete-function|publish-version",
		"aws ecs update-service|create-service|delete-service|deploy",
		"aws deploy|apigateway|amplify|apprunner create-deployment|start-deployment",
		"aws elasticbeanstalk update-environment",
		"aws s3 sync * s3://*",
		"aws s3 cp * s3://* --recursive",
		"sf|databricks|hardhat project|bundle|ignition deploy",
		"forge script --broadcast",
		"gcloud ... deploy !list|!describe|!help",
		"gcloud run services update|update-traffic|replace|delete",
		"az webapp|functionapp|containerapp|staticwebapp|spring up|deploy|update|delete",
		"az deployment * create",
		"az webapp|functionapp deployment source config-zip",
		"func azure functionapp publish",
		"doctl apps create|create-deployment|update|delete",
		"kamal setup|redeploy|rollback|remove",
		"cap * deploy|deploy:rollback !-n",
		"gh-pages|surge !list|!whoami|!login",
		"mkdocs gh-deploy",
		"gh workflow run "+deploys,
		"cdk|aws-cdk|cdktf|sst|serverless|sls|sam|wrangler|fly|flyctl|netlify|netlify-cli|ntl|firebase|firebase-tools|vercel|vc|eb|copilot|azd|kamal|dep|"+
			"skaffold|kapp|garden|devspace|modal|convex|deployctl|deno|chalice|zappa|hugo|docusaurus|ng|shopify|forge|fastlane|okteto|dagger|mix|"+
			"hardhat|truffle|anchor|prefect|eas|amplify|nuxthub|nuxi|trigger.dev|sanity|clasp|werf|waypoint|kraft|ecs|ecspresso|cargo|composer|lein deploy !list !--build-only",
		"gradle|gradlew|sbt|ant ... deploy* !-m",
		"nx|turbo|lerna -t=deploy|--target=deploy|--targets=deploy",
		runners+" ... "+deploys+notPrint,
		scripts+deploys,
		"cargo xtask|make "+deploys,
		"*.sh|*.py|*.js|*.mjs|*.ts|*.rb"+notTests+" deploy",
		"*/*|!/bin/*|!/usr/*|!*venv/*|!.bin/*|!vendor/*"+notTests+" deploy",
		"*|!echo|!printf|!grep|!rg|!git|!gh|!env"+notTests+" deploy --prod|--production|--env|--environment|--stage",
		deploys,
	),
	withVerb("publish", runners+" ... "+publishes+notPrint, scripts+publishes, "cargo xtask|make "+publishes, publishes),
)

func withVerb(verb string, matches ...string) []cmdpattern.Pattern {
	list := make([]cmdpattern.Pattern, len(matches))
	for i, m := range matches {
		list[i] = cmdpattern.Pattern{Verb: verb, Match: m}
	}
	return list
}
