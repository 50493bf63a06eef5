//! The modules of a crate, and which file's names each of them uses.
//!
//! Reads tokens, not syntax: what stands in a macro's arguments counts as well. A name that comes
//! from nowhere in the crate is taken for another crate's.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, anyhow};
use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::Imports;

/// Exports are followed so many times from name to name; a circle of exports ends here.
const HOPS: usize = 8;

/// Names of modules from the root of the crate down.
type Path = Vec<String>;

/// All modules of a crate that are built without `cfg(test)`.
pub(super) struct Modules(BTreeMap<Path, Module>);

#[derive(Default)]
struct Module {
    file: String,
    /// What it defines itself.
    items: BTreeSet<String>,
    /// Its structs with a field that is not private.
    open: Vec<String>,
    uses: Vec<Use>,
    /// Paths and single names in its code.
    named: BTreeSet<Path>,
}

/// One name that a `use` brings in.
struct Use {
    path: Path,
    /// `*` for everything.
    name: String,
    public: bool,
}

impl Modules {
    /// Reads the crate whose root is the file `start`. `read` returns the text of a file, if there
    /// is one.
    pub(super) fn read(start: &str, read: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        let mut modules = Self(BTreeMap::new());
        let mut open = vec![(Path::new(), start.to_owned())];
        while let Some((path, file)) = open.pop() {
            let text = read(&file).with_context(|| format!("read {file}"))?;
            let tokens: TokenStream =
                text.parse().map_err(|error| anyhow!("{file} is not Rust: {error}"))?;
            let mut declared = Vec::new();
            modules.module(&path, &file, tokens, &mut declared);
            for child in declared {
                let stem = child.join("/");
                let file = [format!("{stem}.rs"), format!("{stem}/mod.rs")]
                    .into_iter()
                    .find(|file| read(file).is_some())
                    .with_context(|| format!("{file} declares a module without a file: {stem}"))?;
                let test = file.ends_with("tests.rs") || file.contains("tests/");
                if !test {
                    open.push((child, file));
                }
            }
        }
        Ok(modules)
    }

    /// Which file takes which names from which other one.
    pub(super) fn imports(&self) -> Imports {
        let mut imports = Imports::new();
        for (path, module) in &self.0 {
            let mut import = |names: &Path, label: &str, export: bool| {
                let Some(target) = self.resolve(path, names, HOPS) else { return };
                let file = &self.0[&target].file;
                if *file == module.file || export && target.starts_with(path) {
                    return;
                }
                let edge = imports.entry((module.file.clone(), file.clone())).or_default();
                let first = label.split("::").next().unwrap_or_default();
                if !edge.contains(first) {
                    edge.insert(label.to_owned());
                }
            };
            for one in &module.uses {
                import(&one.path, &one.name, one.public);
            }
            for names in &module.named {
                import(names, &names.join("::"), false);
            }
        }
        imports
    }

    /// Lists the structs with a field that is not private.
    pub(super) fn open_structs(&self) -> impl Iterator<Item = &String> {
        self.0.values().flat_map(|module| &module.open)
    }

    /// Lists each file with the names that it takes from other files, as `crate::Name`. This crate is `own`.
    pub(super) fn taken(&self, own: &str) -> BTreeSet<(&str, String)> {
        let mut taken = BTreeSet::new();
        for (path, module) in &self.0 {
            let used = module.uses.iter().filter(|one| !one.public).map(|one| &one.path);
            for names in used.chain(&module.named) {
                let from = match self.resolve(path, names, HOPS) {
                    Some(target) if self.0[&target].file == module.file => continue,
                    Some(_) => own,
                    None => &names[0],
                };
                let name = names.iter().find(|name| name.starts_with(char::is_uppercase));
                taken.extend(name.map(|name| (&*module.file, format!("{from}::{name}"))));
            }
        }
        taken
    }

    /// The module that defines what `names` mean in the module `from`.
    fn resolve(&self, from: &[String], names: &[String], hops: usize) -> Option<Path> {
        let (first, rest) = names.split_first()?;
        let start = match first.as_str() {
            "crate" => &[],
            "self" => from,
            "super" => from.split_last()?.1,
            _ => return self.descend(from, names, hops),
        };
        self.descend(start, rest, hops).or_else(|| Some(start.to_vec()))
    }

    /// As [`Self::resolve`], for names as they are seen from outside; none if `module` does not
    /// know the first.
    fn descend(&self, module: &[String], names: &[String], hops: usize) -> Option<Path> {
        let Some((name, rest)) = names.split_first() else { return Some(module.to_vec()) };
        if name == "super" {
            return self.resolve(module, names, hops);
        }
        let child = [module, std::slice::from_ref(name)].concat();
        if self.0.contains_key(&child) {
            return self.descend(&child, rest, hops).or(Some(child));
        }
        let here = self.0.get(module)?;
        if here.items.contains(name) {
            return Some(module.to_vec());
        }
        let hops = hops.checked_sub(1)?;
        let exact = here.uses.iter().filter(|one| one.name == *name);
        let globs = here.uses.iter().filter(|one| one.name == "*");
        exact
            .filter_map(|one| self.resolve(module, &[&one.path, rest].concat(), hops))
            .next()
            .or_else(|| globs.filter_map(|one| self.through(module, one, names, hops)).next())
    }

    /// Finds names in what a glob brings in.
    fn through(
        &self,
        module: &[String],
        glob: &Use,
        names: &[String],
        hops: usize,
    ) -> Option<Path> {
        let target = self.resolve(module, &glob.path, hops)?;
        if target == module { None } else { self.descend(&target, names, hops) }
    }

    /// Adds a module with its inline ones; `declared` gets those that have files.
    fn module(&mut self, path: &[String], file: &str, code: TokenStream, declared: &mut Vec<Path>) {
        let mut module = Module { file: file.to_owned(), ..Module::default() };
        let mut inline = Vec::new();
        scan(code, true, &mut module, &mut |name, body| {
            let child = [path, &[name]].concat();
            match body {
                Some(body) => inline.push((child, body)),
                None => declared.push(child),
            }
        });
        self.0.insert(path.to_vec(), module);
        for (child, body) in inline {
            self.module(&child, file, body, declared);
        }
    }
}

/// Goes through code; `top` at the level of a module's items.
fn scan(
    code: TokenStream,
    top: bool,
    module: &mut Module,
    child: &mut dyn FnMut(String, Option<TokenStream>),
) {
    let trees: Vec<TokenTree> = code.into_iter().collect();
    let mut at = 0;
    while at < trees.len() {
        match &trees[at] {
            TokenTree::Punct(mark) if mark.as_char() == '#' && is_test(&trees[at + 1..]) => {
                at = after_item(&trees, at + 2);
            }
            TokenTree::Ident(word) if word == "use" && !is_mark(trees.get(at + 1), '<') => {
                let end = at + length(&trees[at..], ';');
                leaves(&trees[at + 1..end], &[], is_public(&trees[..at]), &mut module.uses);
                at = end;
            }
            TokenTree::Ident(word) if word == "pub" => {
                // `pub(in crate::x)` says who may import, and imports nothing.
                at += 1 + usize::from(matches!(trees.get(at + 1), Some(TokenTree::Group(_))));
            }
            TokenTree::Ident(word) if top && word == "mod" => {
                let name = trees[at + 1].to_string();
                match trees.get(at + 2) {
                    Some(TokenTree::Group(body)) => child(name, Some(body.stream())),
                    _ => child(name, None),
                }
                at += 3;
            }
            TokenTree::Ident(word) if DEFINES.contains(&word.to_string().as_str()) => {
                if let Some(TokenTree::Ident(name)) = trees.get(at + 1)
                    && !DEFINES.contains(&name.to_string().as_str())
                {
                    if top {
                        module.items.insert(name.to_string());
                        if word == "struct" && has_open_field(&trees[at..]) {
                            module.open.push(name.to_string());
                        }
                    }
                    at += 1;
                }
                at += 1;
            }
            TokenTree::Ident(_) => at = name(&trees, at, module),
            TokenTree::Group(group) => {
                scan(group.stream(), false, module, child);
                at += 1;
            }
            _ => at += 1,
        }
    }
}

/// Words before the name of an item.
const DEFINES: &[&str] =
    &["fn", "struct", "enum", "union", "trait", "type", "const", "static", "macro_rules"];

/// Takes the path that starts at `at`, and returns where it ends.
fn name(trees: &[TokenTree], at: usize, module: &mut Module) -> usize {
    let mut path = vec![trees[at].to_string()];
    let mut end = at + 1;
    while is_mark(trees.get(end), ':')
        && is_mark(trees.get(end + 1), ':')
        && let Some(TokenTree::Ident(word)) = trees.get(end + 2)
    {
        path.push(word.to_string());
        end += 3;
    }
    let before = at.checked_sub(1).and_then(|before| trees.get(before));
    // A method or a field, or the rest of a path that does not begin with a name.
    let of_another = is_mark(before, '.') && !(at > 1 && is_mark(trees.get(at - 2), '.'))
        || is_mark(before, ':') && at > 1 && is_mark(trees.get(at - 2), ':');
    let called = matches!(trees.get(end), Some(TokenTree::Group(group))
        if group.delimiter() == Delimiter::Parenthesis);
    let a_type = path[0].starts_with(char::is_uppercase);
    if !of_another && (path.len() > 1 || called || a_type) {
        module.named.insert(path);
    }
    end
}

/// Takes apart what stands between `use` and its end.
fn leaves(trees: &[TokenTree], before: &[String], public: bool, uses: &mut Vec<Use>) {
    let mut rest = trees;
    while !rest.is_empty() {
        let end = length(rest, ',');
        let mut path = before.to_vec();
        let mut alias = None;
        for (at, tree) in rest[..end].iter().enumerate() {
            match tree {
                TokenTree::Ident(word) if word == "as" => {
                    alias = rest.get(at + 1).map(ToString::to_string);
                    break;
                }
                TokenTree::Ident(word) if word == "self" && !path.is_empty() => {}
                TokenTree::Ident(word) => path.push(word.to_string()),
                TokenTree::Punct(mark) if mark.as_char() == '*' => alias = Some("*".to_owned()),
                TokenTree::Group(group) => {
                    let inner: Vec<TokenTree> = group.stream().into_iter().collect();
                    leaves(&inner, &path, public, uses);
                    path.clear();
                }
                _ => {}
            }
        }
        if let Some(last) = path.last() {
            let name = alias.unwrap_or_else(|| last.clone());
            uses.push(Use { path, name, public });
        }
        rest = rest.get(end + 1..).unwrap_or_default();
    }
}

/// Whether an attribute, without its `#`, leaves the next item out of all builds but tests.
fn is_test(trees: &[TokenTree]) -> bool {
    let Some(TokenTree::Group(group)) = trees.first() else { return false };
    let text = group.stream().to_string().replace(char::is_whitespace, "");
    text == "test" || text == "cfg(test)" || text.starts_with("cfg(all(test,")
}

/// Whether `pub` stands among the fields of the struct that `item` begins with.
fn has_open_field(item: &[TokenTree]) -> bool {
    let fields = item[..length(item, ';')].iter().find_map(|tree| match tree {
        TokenTree::Group(fields) => Some(fields.stream()),
        _ => None,
    });
    fields.into_iter().flatten().any(|tree| is_word(Some(&tree), "pub"))
}

/// Whether `pub` or `pub(..)` comes last.
fn is_public(before: &[TokenTree]) -> bool {
    match before {
        [.., word, TokenTree::Group(_)] | [.., word] => is_word(Some(word), "pub"),
        [] => false,
    }
}

/// Where the item, field, arm or statement ends that starts at `at`.
fn after_item(trees: &[TokenTree], at: usize) -> usize {
    let is_const = |at: usize| is_word(trees.get(at), "const") && !is_word(trees.get(at + 1), "fn");
    let mut item = false;
    let mut to_semicolon = false;
    for (at, tree) in trees.iter().enumerate().skip(at) {
        match tree {
            TokenTree::Ident(word) => {
                let word = word.to_string();
                to_semicolon |= ["use", "static", "type", "let"].contains(&word.as_str());
                to_semicolon |= is_const(at);
                item |= ["fn", "mod", "impl", "struct", "enum", "trait"].contains(&word.as_str());
            }
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace && !to_semicolon => {
                return at + 1;
            }
            TokenTree::Punct(mark) if mark.as_char() == ';' => return at + 1,
            TokenTree::Punct(mark) if mark.as_char() == ',' && !item => return at + 1,
            _ => {}
        }
    }
    trees.len()
}

/// How many trees come before a mark, or all.
fn length(trees: &[TokenTree], end: char) -> usize {
    trees.iter().position(|tree| is_mark(Some(tree), end)).unwrap_or(trees.len())
}

fn is_mark(tree: Option<&TokenTree>, wanted: char) -> bool {
    matches!(tree, Some(TokenTree::Punct(mark)) if mark.as_char() == wanted)
}

fn is_word(tree: Option<&TokenTree>, wanted: &str) -> bool {
    matches!(tree, Some(TokenTree::Ident(word)) if word == wanted)
}
