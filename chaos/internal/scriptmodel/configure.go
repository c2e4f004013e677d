package scriptmodel

import (
	"os"
	"path/filepath"
)

// The models that [Configure] selects.
const (
	ClaudeModel = "claude-sonnet-4-5"
	CodexModel  = "gpt-5.5"
	GeminiModel = "gemini-2.5-pro"
)

const apiKey = "sk-test-not-a-real-key"

// Configure points the four agents at the server with the given URL. It writes their settings below
// the scratch directory home, unless they exist, and returns the variables for their environment.
// Gemini CLI trusts all folders below trusted.
func Configure(home, url, trusted string) (env []string, err error) {
	files := map[string]string{
		".codex/config.toml": "model = \"" + CodexModel + "\"\nmodel_provider = \"scripted\"\n\n" +
			"[model_providers.scripted]\nname = \"scripted\"\nbase_url = \"" + url + "/codex/v1\"\n" +
			"wire_api = \"responses\"\nenv_key = \"OPENAI_API_KEY\"\n\n" +
			"[sandbox_workspace_write]\nexclude_slash_tmp = true\n", // a killed sandbox leaves mount points such as /tmp/.git
		".gemini/settings.json": marshal(object{
			"security": object{"auth": object{"selectedType": "gemini-api-key"}},
			"model":    object{"name": GeminiModel},
			"privacy":  object{"usageStatisticsEnabled": false},
		}),
		".gemini/trustedFolders.json": marshal(object{trusted: "TRUST_FOLDER"}),
		".config/opencode/opencode.json": marshal(object{
			"model": "anthropic/" + ClaudeModel, "autoupdate": false,
			"provider": object{"anthropic": object{"options": object{"baseURL": url + "/opencode/v1"}}},
		}),
	}
	for name, text := range files {
		path := filepath.Join(home, name)
		if _, err := os.Stat(path); err == nil {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return nil, err
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	return []string{
		"HOME=" + home,
		"ANTHROPIC_BASE_URL=" + url + "/claude", "ANTHROPIC_API_KEY=" + apiKey, "ANTHROPIC_MODEL=" + ClaudeModel,
		"CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC=1",
		"OPENAI_API_KEY=" + apiKey,
		"GOOGLE_GEMINI_BASE_URL=" + url + "/gemini", "GEMINI_API_KEY=" + apiKey,
		"OPENCODE_DISABLE_MODELS_FETCH=1",
	}, nil
}
