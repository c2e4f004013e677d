// Prints the public interface of the TypeScript SDKs in a directory, in the form that sdk_test.go reads.
// It resolves no dependency, so the output is the same whether or not they are installed.
import { readFileSync, readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";

const require = createRequire(new URL("../../../../node/client/typescript/quorate/", import.meta.url));
const ts = { ...require("typescript/ast"), ...require("typescript/sync") };

const root = resolve(process.argv[2]);

/** @type {Record<string, {kind: string, requiredBy?: string, signatures?: object[][]}>} */
const api = {};

/** @returns {Map<string, string>} the source file of each import specifier */
function entryPoints() {
  const entries = new Map();
  const { name, exports } = JSON.parse(readFileSync(join(root, "quorate/package.json"), "utf8"));
  for (const [subpath, target] of Object.entries(exports)) {
    const specifier = name + subpath.slice(1);
    api[specifier] = { kind: "package export" };
    if (target.default) {
      entries.set(specifier, join(root, "quorate", target.default.replace("dist/", "src/").replace(/\.js$/, ".ts")));
    }
  }
  const worker = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  entries.set(worker.name, join(root, worker.main.replace("dist/", "src/").replace(/\.js$/, ".ts")));
  // This package has no export map, so programs can import each of its files.
  for (const file of readdirSync(join(root, "src"))) {
    entries.set(`${worker.name}/dist/${file.replace(/\.ts$/, ".js")}`, join(root, "src", file));
  }
  return entries;
}

const entries = entryPoints();
const options = { strict: true, module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ES2022, lib: ["lib.esnext.d.ts"], types: [] };
using compiler = new ts.API();
const resolver = compiler.createModuleResolver(options, {
  resolveModuleName: (name, directory) => (name.startsWith(".") ? { resolvedFileName: join(directory, name.replace(/\.js$/, ".ts")) } : undefined),
});
const program = compiler.createProgram([...new Set(entries.values())], options, { moduleResolver: resolver });
const { checker } = program.getProject();

/** @type {Map<string, ts.Symbol>} */
const exported = new Map();
for (const [specifier, file] of entries) {
  for (const symbol of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))) {
    exported.set(`${specifier}.${symbol.name}`, symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol);
  }
}
const exportedSymbols = new Set(exported.values());

/** @param {ts.Declaration | undefined} declaration */
function isPublic(declaration) {
  return (
    declaration?.getSourceFile().fileName.startsWith(root) &&
    !declaration.getSourceFile().fileName.includes("/node_modules/") &&
    !(ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier) &&
    !(declaration.name && ts.isPrivateIdentifier(declaration.name))
  );
}

/**
 * Describes the literals, signatures and members of a type.
 * @param {string} path
 * @param {ts.Type} type
 * @param {boolean} input whether programs create values of the type
 * @param {ts.Type[]} within the enclosing types
 */
function describe(path, type, input, within) {
  if (within.includes(type)) return;
  const inner = [...within, type];
  if (type.isStringLiteralType()) {
    api[`${path} "${type.value}"`] = { kind: "literal" };
  } else if (type.isUnionType()) {
    for (const member of type.getTypes()) describe(path, member, input, inner);
  } else if (type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection)) {
    // An exported type is described under its own name. As an input, its keys are listed here too.
    const elsewhere = within.length > 0 && (exportedSymbols.has(type.getAliasSymbol()) || exportedSymbols.has(type.getSymbol()));
    if (!elsewhere || input) describeMembers(path, type, input, elsewhere ? undefined : inner);
    if (!elsewhere) describeSignatures(path, type, input, inner);
  }
}

/** @type {(path: string, type: ts.Type, input: boolean, within: ts.Type[] | undefined) => void} */
function describeMembers(path, type, input, within) {
  for (const member of checker.getPropertiesOfType(type)) {
    const declaration = member.declarations[0]?.resolve();
    if (!isPublic(declaration)) continue;
    const at = `${path}.${member.name.replace(/^__(@\w+)@\d+$/, "$1")}`;
    const provided = member.flags & ts.SymbolFlags.Method || ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.Readonly;
    const required = input && !provided && !(member.flags & ts.SymbolFlags.Optional);
    api[at] = { ...api[at], kind: "member", requiredBy: required ? path : "" };
    if (within) describe(at, checker.getTypeOfSymbol(member), input, within);
  }
}

/** @type {(path: string, type: ts.Type, input: boolean, within: ts.Type[]) => void} */
function describeSignatures(path, type, input, within) {
  const constructors = type.getConstructSignatures();
  for (const signature of [...type.getCallSignatures(), ...constructors]) {
    if (!isPublic(signature.declaration?.resolve())) continue;
    const at = path + (constructors.includes(signature) ? " new" : "") + "()";
    const parameters = signature.getParameters().map((symbol, position) => {
      const declaration = symbol.valueDeclaration?.resolve(); // absent if the compiler derived the parameter
      const rest = !declaration || Boolean(declaration.dotDotDotToken);
      return { name: rest ? `*${position}` : symbol.name, optional: rest || checker.isOptionalParameter(declaration), positional: true };
    });
    api[at] ??= { kind: input ? "callback" : "function", signatures: [] };
    api[at].signatures.push(parameters);
    for (const symbol of signature.getParameters()) {
      api[`${at} ${symbol.name}`] = { kind: "parameter" };
      describe(`${at} ${symbol.name}`, checker.getTypeOfSymbol(symbol), !input, within);
    }
    const result = signature.getReturnType();
    describe(`${at} result`, checker.getAwaitedType(result) ?? result, input, within);
  }
}

for (const [path, symbol] of exported) {
  if (symbol.flags & ts.SymbolFlags.Value) {
    api[path] = { kind: "value" };
    describe(path, checker.getTypeOfSymbol(symbol), false, []);
  }
  if (symbol.flags & ts.SymbolFlags.Type) {
    const type = checker.getDeclaredTypeOfSymbol(symbol);
    api[`type ${path}`] = { kind: "type" };
    describe(`type ${path}`, type, false, []);
    for (const base of symbol.flags & ts.SymbolFlags.Class ? type.getBaseTypes() : []) {
      if (base.getSymbol()) api[`${path} extends ${base.getSymbol().name}`] = { kind: "base" };
    }
  }
}
process.stdout.write(JSON.stringify(api));
