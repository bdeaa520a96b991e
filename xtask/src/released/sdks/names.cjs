// Prints the public names of the SDK in the current directory, from its declarations, in the form
// that ../listing.rs describes.
const { resolve } = require("node:path");
const ts = require(resolve("node_modules/typescript"));

const entries = Object.entries(require(resolve("package.json")).exports)
  .filter(([, files]) => files.default)
  .map(([path, files]) => [
    `handfast${path.slice(1)}`,
    resolve(files.default.replace(/js$/, "d.ts")),
  ]);
const program = ts.createProgram(
  entries.map(([, file]) => file),
  { module: ts.ModuleKind.NodeNext, lib: ["lib.es2023.d.ts"], types: [], strict: true },
);
const checker = program.getTypeChecker();
const printer = ts.createPrinter({ removeComments: true });

/** @param {ts.Node} node @returns {string} Without modules, so that a type may move. */
const text = (node) =>
  printer
    .printNode(ts.EmitHint.Unspecified, node, node.getSourceFile())
    .replace(/import\("[^"]*"\)\./g, "")
    .replace(/\s+/g, " ");

/** @param {string[]} names @returns {string} */
const requires = (names) => ["requires", ...[...names].sort()].join(" ");

/** @param {ts.TypeNode} node @returns {ts.TypeNode[]} */
function alternatives(node) {
  if (ts.isParenthesizedTypeNode(node)) return alternatives(node.type);
  return ts.isUnionTypeNode(node) ? node.types.flatMap(alternatives) : [node];
}

/** @param {ts.Node} name @returns {ts.Declaration | undefined} */
function declarationOf(name) {
  const symbol = checker.getSymbolAtLocation(name);
  const isAlias = symbol && symbol.flags & ts.SymbolFlags.Alias;
  return (isAlias ? checker.getAliasedSymbol(symbol) : symbol)?.declarations?.[0];
}

/**
 * A type may gain a last parameter with a default. Where that is inferred, the type also counts
 * without it.
 * @param {ts.TypeNode} node @returns {string[]}
 */
function spellings(node) {
  const [name, given] = [node.typeName ?? node.expression, node.typeArguments ?? []];
  const last = given.at(-1);
  const isInferred = last && checker.getTypeFromTypeNode(last).isTypeParameter();
  const hasDefault = name && declarationOf(name)?.typeParameters?.[given.length - 1]?.default;
  if (!isInferred || !hasDefault) return [text(node)];
  const others = given.slice(0, -1).map(text).join(", ");
  return [text(node), others ? `${text(name)}<${others}>` : text(name)];
}

/**
 * An object of a class is also one of each type that the class extends or implements.
 * @param {ts.TypeNode} node @returns {string[]}
 */
function resultTypes(node) {
  if (!ts.isTypeReferenceNode(node)) return [text(node)];
  if (text(node.typeName) === "Promise") {
    return resultTypes(node.typeArguments[0]).map((it) => `Promise<${it}>`);
  }
  const clauses = declarationOf(node.typeName)?.heritageClauses ?? [];
  const bases = clauses.flatMap((it) => it.types).filter((it) => !it.typeArguments);
  return [...spellings(node), ...bases.map(text)];
}

/** @param {ts.HeritageClause} clause @returns {string[]} */
function heritage(clause) {
  const word = ts.tokenToString(clause.token);
  const shorter = clause.types.flatMap((it) => spellings(it).slice(1));
  return [text(clause).trim(), ...shorter.map((it) => `${word} ${it}`)];
}

/** @param {ts.Declaration} node @returns {boolean} */
function isPublic(node) {
  const isPrivate = ts.getCombinedModifierFlags(node) & ts.ModifierFlags.Private;
  const isOurs = !node.getSourceFile().fileName.includes("/node_modules/");
  return isOurs && !isPrivate && !(node.name && ts.isPrivateIdentifier(node.name));
}

/** The lines of one exported name. */
class Export {
  /** @param {string} name */
  constructor(name) {
    this.name = name;
  }

  /** @param {string} member @param {string[]} facts */
  emit(member, ...facts) {
    console.log([this.name, member, ...facts].join("\t"));
  }

  /** A union may grow. @param {string} member @param {string} label @param {ts.TypeNode} node */
  type(member, label, node) {
    for (const part of alternatives(node)) {
      if (ts.isTypeLiteralNode(part) && part.members.every((it) => it.name)) {
        this.properties(member + label, checker.getTypeFromTypeNode(part), true);
      } else {
        this.emit(member, ...spellings(part).map((it) => `${label}: ${it}`));
      }
    }
  }

  /** @param {string} member @param {ts.SignatureDeclaration} node */
  signature(member, node) {
    const required = [];
    node.parameters.forEach((parameter, index) => {
      const label = `(${parameter.dotDotDotToken ? "..." : ""}${index})`;
      if (!parameter.questionToken && !parameter.dotDotDotToken) required.push(label);
      if (parameter.type) this.type(member, label, parameter.type);
    });
    const results = node.type ? resultTypes(node.type) : [];
    this.emit(member, requires(required), ...results.map((it) => `=> ${it}`));
  }

  /** @param {string} member @param {ts.Declaration} node */
  declaration(member, node) {
    if (ts.isFunctionLike(node) && !ts.isAccessor(node)) this.signature(member, node);
    else if (node.type) this.type(member, "", node.type);
    else this.emit(member);
  }

  /** @param {string} path @param {ts.Type} type @param {boolean} isWrittenByUsers */
  properties(path, type, isWrittenByUsers) {
    const required = [];
    for (const property of checker.getPropertiesOfType(type)) {
      const declarations = (property.declarations ?? []).filter(isPublic);
      if (declarations.length === 0) continue;
      // The name of a symbol ends with a number that changes.
      const name = property.name.replace(/^__(@\w+)@\d+$/, "$1");
      const isAbstract = ts.getCombinedModifierFlags(declarations[0]) & ts.ModifierFlags.Abstract;
      const isOptional = property.flags & ts.SymbolFlags.Optional;
      if (isAbstract || (isWrittenByUsers && !isOptional)) required.push(name);
      if (!isOptional) this.emit(`${path}.${name}`, "present");
      for (const node of declarations) this.declaration(`${path}.${name}`, node);
    }
    this.emit(path, requires(required));
    for (const { declaration } of type.getCallSignatures()) {
      if (declaration && isPublic(declaration)) this.signature(`${path}()`, declaration);
    }
  }

  /** @param {ts.Symbol} symbol */
  list(symbol) {
    const declared = checker.getDeclaredTypeOfSymbol(symbol);
    for (const node of symbol.declarations ?? []) {
      if (ts.isClassDeclaration(node)) {
        const statics = checker.getTypeOfSymbol(symbol);
        this.emit("", "class", ...(node.heritageClauses ?? []).flatMap(heritage));
        this.properties("", declared, false);
        this.properties(".constructor", statics, false);
        for (const { declaration } of statics.getConstructSignatures()) {
          if (declaration && isPublic(declaration)) this.signature(".constructor", declaration);
        }
      } else if (ts.isInterfaceDeclaration(node)) {
        this.properties("", declared, true);
      } else if (ts.isTypeAliasDeclaration(node)) {
        this.type("", "", node.type);
        // A `switch` over these must name each.
        const parts = alternatives(node.type);
        if (parts.every(ts.isLiteralTypeNode)) this.emit("", requires(parts.map(text)));
      } else if (ts.isSourceFile(node)) {
        listModule(`${this.name}.`, symbol);
      } else {
        this.declaration("", node);
      }
    }
  }
}

/** @param {string} prefix @param {ts.Symbol} module */
function listModule(prefix, module) {
  for (const symbol of checker.getExportsOfModule(module)) {
    const isAlias = symbol.flags & ts.SymbolFlags.Alias;
    const exported = new Export(prefix + symbol.name);
    const target = isAlias ? checker.getAliasedSymbol(symbol) : symbol;
    const isTypeOnly = symbol.declarations.some(ts.isTypeOnlyImportOrExportDeclaration);
    exported.emit("", ...(target.flags & ts.SymbolFlags.Value && !isTypeOnly ? ["value"] : []));
    exported.list(target);
  }
}

for (const [name, file] of entries) {
  listModule(`${name}.`, checker.getSymbolAtLocation(program.getSourceFile(file)));
}
