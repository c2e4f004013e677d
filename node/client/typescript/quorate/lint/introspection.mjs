// Finds introspection and patching, which only src/introspection may contain.
//
// It follows constants to their origin, and uses types to recognize a function. It cannot see through a value of type unknown.

import * as ts from "typescript/ast";
import { loadedModule } from "./folders.mjs";

const inspectingModule = /^(node:)?(inspector|v8|vm|module|diagnostics_channel)(\/|$)|\/internal(\/|$)/;
const contextClasses = ["AsyncLocalStorage", "AsyncResource"]; // the rest of node:async_hooks installs or serves hooks
const stackMembers = ["stack", "captureStackTrace", "prepareStackTrace", "getCallSites", "callee"];
const loaderMembers = ["getBuiltinModule", "binding"];
const protocolMembers = ["_meta", "__metadata__"]; // fields of MCP's messages and of LangGraph's chunks
const mutators = /^(Object|Reflect)\.(assign|set|defineProperty|defineProperties|deleteProperty|setPrototypeOf)$/;

const isMember = (node) => ts.isPropertyAccessExpression(node) || ts.isElementAccessExpression(node);
const isWrapper = (node) => ts.isParenthesizedExpression(node) || ts.isAssertionExpression(node) || ts.isNonNullExpression(node) || ts.isSatisfiesExpression(node);
const unwrap = (node) => (isWrapper(node) ? unwrap(node.expression) : node);
const calleeOf = (node) => (ts.isCallExpression(node) ? node.expression.getText() : "");

function isAssignment(node) {
  if (!ts.isBinaryExpression(node)) return false;
  return node.operatorToken.kind >= ts.SyntaxKind.FirstAssignment && node.operatorToken.kind <= ts.SyntaxKind.LastAssignment;
}

/** Returns the name of the member that the node reads, by a dot, an index, a pattern, an import or reflection. */
function memberRead(node) {
  const isOverwritten = isAssignment(node.parent) && node.parent.left === node;
  if (ts.isPropertyAccessExpression(node)) return isOverwritten ? undefined : node.name.text;
  if (ts.isElementAccessExpression(node)) return ts.isStringLiteralLikeNode(node.argumentExpression) ? node.argumentExpression.text : undefined;
  const isPattern = ts.isBindingElement(node) && ts.isObjectBindingPattern(node.parent);
  if (isPattern || ts.isImportSpecifier(node)) return (node.propertyName ?? node.name).text;
  if (!/^(Object|Reflect)\.(get|getOwnPropertyDescriptor)$/.test(calleeOf(node))) return undefined;
  return ts.isStringLiteralLikeNode(node.arguments[1]) ? node.arguments[1].text : undefined;
}

function importsHooks(node) {
  const name = loadedModule(node)?.text;
  if (!name || name.startsWith(".")) return false;
  if (!/^(node:)?async_hooks$/.test(name)) return inspectingModule.test(name);
  const named = node.importClause?.name ? undefined : node.importClause?.namedBindings?.elements;
  return !named?.every((each) => each.isTypeOnly || contextClasses.includes((each.propertyName ?? each.name).text));
}

/** Returns the expressions that the node converts to strings. */
function stringified(node) {
  if (calleeOf(node) === "String") return node.arguments;
  if (ts.isTemplateSpan(node)) return [node.expression];
  if (ts.isPropertyAccessExpression(node) && node.name.text === "toString") return [node.expression];
  return ts.isBinaryExpression(node) && node.operatorToken.kind === ts.SyntaxKind.PlusToken ? [node.left, node.right] : [];
}

export class IntrospectionRule {
  constructor(checker) {
    this.checker = checker;
  }

  /** Returns what the node does that belongs in src/introspection, or undefined. */
  problem(node) {
    const member = memberRead(node);
    if (stackMembers.includes(member)) return "reads stack frames";
    if (member?.startsWith("_") && !protocolMembers.includes(member)) return "reads a private member";
    if (importsHooks(node) || loaderMembers.includes(member)) return "loads the inspector, a hook or a library's internals";
    if (this.namesEvaluator(node) || stringified(node).some((each) => this.isFunction(each))) return "reads or evaluates source text";
    return this.patches(node) ? "assigns to a global or to another library's member" : undefined;
  }

  namesEvaluator(node) {
    const isName = ts.isIdentifier(node) && ["eval", "Function"].includes(node.text);
    return isName && !ts.isTypeReferenceNode(node.parent);
  }

  isFunction(node) {
    const type = this.checker.getTypeAtLocation(node);
    const signatures = (each) => each.getCallSignatures().length + each.getConstructSignatures().length;
    return (type.isUnionType() ? type.getTypes() : [type]).some((each) => signatures(each) > 0 || each.getSymbol()?.name === "Function");
  }

  patches(node) {
    if (ts.isDeleteExpression(node)) return this.isForeign(node.expression);
    if (isAssignment(node)) {
      const target = unwrap(node.left);
      if (!isMember(target)) return ts.isIdentifier(target) && !this.declarationOf(target);
      return this.isForeign(target.expression) || (this.isBorrowed(target.expression) && this.holdsFunction(node.right));
    }
    if (!mutators.test(calleeOf(node))) return false;
    const [target, ...values] = node.arguments;
    const changesMethods = () => calleeOf(node).endsWith("setPrototypeOf") || values.some((each) => this.holdsFunction(each));
    return this.isForeign(target) || (this.isBorrowed(target) && changesMethods());
  }

  /** Returns whether the expression is a function, or a literal such as a descriptor that contains one. */
  holdsFunction(expression) {
    const node = unwrap(expression);
    if (!ts.isObjectLiteralExpression(node)) return this.isFunction(node);
    return node.properties.some((each) => ts.isFunctionLike(each) || (each.name && this.isFunction(each.initializer ?? each.name)));
  }

  /** Returns the name's declaration in the same file. A global has none. */
  declarationOf(name) {
    return this.checker.getSymbolAtLocation(name)?.declarations.find((each) => each.path === name.getSourceFile().path)?.resolve();
  }

  /** Returns the expression at which a chain of members and constants starts, and whether the chain passes a prototype. */
  originOf(expression, isPrototype = false) {
    const node = unwrap(expression);
    if (isMember(node)) return this.originOf(node.expression, isPrototype || ["prototype", "__proto__"].includes(node.name?.text));
    if (calleeOf(node) === "Object") return this.originOf(node.arguments[0], isPrototype);
    if (calleeOf(node).endsWith(".getPrototypeOf")) return this.originOf(node.arguments[0], true);
    if (ts.isAwaitExpression(node)) return this.originOf(node.expression, isPrototype);
    const declaration = ts.isIdentifier(node) ? this.declarationOf(node) : undefined;
    const variable = ts.findAncestor(declaration, (each) => !ts.isBindingElement(each) && !ts.isBindingPattern(each));
    if (variable && ts.isVariableDeclaration(variable) && variable.initializer) return this.originOf(variable.initializer, isPrototype);
    return { node, declaration, isPrototype };
  }

  /** Returns whether the object is a global, another library's export, or the prototype of a class that the file does not declare. */
  isForeign(expression) {
    const { node, declaration, isPrototype } = this.originOf(expression);
    if (isPrototype) return !declaration || !ts.isClassDeclaration(declaration);
    if (ts.isIdentifier(node)) return declaration ? isFromLibrary(declaration) : node.text !== "undefined";
    return loadedModule(node) !== undefined;
  }

  /** Returns whether the object is an argument whose type the SDK does not define. */
  isBorrowed(expression) {
    const { declaration } = this.originOf(expression);
    if (!declaration || !ts.isParameterDeclaration(declaration) || !declaration.type) return false;
    const { typeName } = declaration.type;
    const type = typeName && this.declarationOf(typeName.left ?? typeName);
    return !type || ts.isTypeParameterDeclaration(type) || isFromLibrary(type);
  }
}

function isFromLibrary(declaration) {
  const statement = ts.findAncestor(declaration, ts.isImportDeclaration);
  return statement !== undefined && !statement.moduleSpecifier.text.startsWith(".");
}
