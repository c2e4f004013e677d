// Made by `quorate connect`; `quorate disconnect` takes it away.
// Forwards opencode's events to `quorate hook`, which reserves files and checks commands.
import { spawn, spawnSync } from "node:child_process"

const changes = /^(edit|write|multiedit|patch|apply_patch|bash|quorate_.+)$/

// Fail open: a failing or missing hook never blocks the agent.
const hook = (event) =>
  new Promise((done) => {
    const p = spawn(COMMAND, ["hook"], { stdio: ["pipe", "pipe", "ignore"] })
    let out = ""
    p.on("error", () => done({}))
    p.stdout.on("data", (b) => (out += b))
    p.stdin.on("error", () => {})
    p.on("close", () => {
      try {
        const answer = JSON.parse(out)
        done({ note: answer.systemMessage, ...answer.hookSpecificOutput })
      } catch {
        done({})
      }
    })
    p.stdin.end(JSON.stringify(event))
  })

export const Quorate = async ({ directory }) => {
  const parents = {} // a subagent's work belongs to its root session
  const begun = {}
  const news = {}
  const answers = {} // each session's last text, for a handoff
  const event = (session, name, more) => ({ host: "opencode", session_id: session, cwd: directory, hook_event_name: name, ...more })
  const of = (id) => parents[id] ?? id
  const begin = (id) => (begun[id] ??= hook(event(id, "SessionStart")))
  const toolEvent = async (name, { tool, sessionID, callID }, more) => {
    if (!changes.test(tool)) return {}
    const id = of(sessionID)
    await begin(id)
    const answer = await hook(event(id, name, { tool_name: tool, tool_use_id: callID, agent_id: id === sessionID ? undefined : sessionID, ...more }))
    if (answer.additionalContext) news[id] = [news[id], answer.additionalContext].filter(Boolean).join("\n")
    return answer
  }
  process.on("exit", () => {
    for (const id in begun) spawnSync(COMMAND, ["hook"], { input: JSON.stringify(event(id, "SessionEnd")), timeout: 3000 })
  })
  return {
    event: async ({ event: e }) => {
      const info = e.properties?.info
      if (e.type === "session.created" && info?.parentID) parents[info.id] = of(info.parentID)
      const id = e.properties?.sessionID
      if (e.type === "session.idle" && begun[id]) await hook(event(id, "Stop", { last_assistant_message: answers[id] }))
      if (e.type === "session.idle" && begun[parents[id]]) await hook(event(parents[id], "SubagentStop", { agent_id: id }))
    },
    "experimental.text.complete": async ({ sessionID }, { text }) => {
      answers[sessionID] = text
    },
    "chat.message": async ({ sessionID }, { parts }) => {
      const id = of(sessionID)
      if (id !== sessionID) return
      await begin(id)
      const prompt = parts.filter((p) => p.type === "text" && !p.synthetic).map((p) => p.text).join("\n")
      const answer = await hook(event(id, "UserPromptSubmit", { prompt }))
      news[id] = answer.additionalContext ?? answer.note
    },
    "experimental.chat.system.transform": async ({ sessionID }, { system }) => {
      const id = of(sessionID)
      if (!begun[id]) return // an internal request, such as title generation
      for (const text of [(await begun[id]).additionalContext, news[id]]) if (text) system.push(text)
    },
    "tool.execute.before": async (call, { args }) => {
      const answer = await toolEvent("PreToolUse", call, { tool_input: args })
      if (answer.permissionDecision === "deny") throw new Error(answer.permissionDecisionReason)
    },
    "tool.execute.after": async (call, result) => {
      if (call.tool.startsWith("quorate_")) return
      await toolEvent("PostToolUse", call, { tool_input: call.args, tool_response: { metadata: { exit: result?.metadata?.exit } } })
    },
  }
}
