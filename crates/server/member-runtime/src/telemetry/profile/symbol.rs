//! Resolves code addresses to function names and memory mappings.

use std::ffi::c_void;

use procfs::process::{MMPermissions, MMapPath, Process};

use crate::telemetry::profile::format::{Mapping, Profile, Symbol};

/// Returns the functions at an address, inlined ones first. It is empty if the binary has no
/// symbols.
pub(crate) fn symbols(address: u64) -> Vec<Symbol> {
    let mut found = Vec::new();
    // `backtrace` expects a return address, and subtracts 1 from it.
    backtrace::resolve((address as usize).wrapping_add(1) as *mut c_void, |symbol| {
        let Some(name) = symbol.name() else { return };
        found.push(Symbol {
            // The alternate format omits the hash suffix.
            name: format!("{name:#}"),
            file: symbol.filename().map(|file| file.display().to_string()).unwrap_or_default(),
            line: symbol.lineno().unwrap_or(0),
        });
    });
    found
}

/// Returns the name of the function that contains an address.
pub(crate) fn name_of(address: u64) -> Option<String> {
    symbols(address).pop().map(|symbol| symbol.name)
}

/// Adds the parts of the address space that hold code.
pub(crate) fn add_mappings(profile: &mut Profile) {
    let maps = Process::myself().and_then(|process| process.maps()).into_iter().flatten();
    for map in maps.filter(|map| map.perms.contains(MMPermissions::EXECUTE)) {
        let filename = profile.string(&match map.pathname {
            MMapPath::Path(file) => file.display().to_string(),
            MMapPath::Vdso => "[vdso]".to_owned(),
            _ => String::new(),
        });
        profile.encoded.mapping.push(Mapping {
            id: profile.encoded.mapping.len() as u64 + 1,
            memory_start: map.address.0,
            memory_limit: map.address.1,
            file_offset: map.offset,
            filename,
            ..Mapping::default()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_of_this_program_has_its_name() {
        let address = symbols as *const () as usize as u64;
        let name = name_of(address).expect("tests have symbols");
        // With only line tables, the name has no module path.
        assert!(name.ends_with("symbols"), "{name}");
        assert_eq!(name_of(1), None);
    }

    #[test]
    fn mappings_of_code_are_found() {
        let mut profile = Profile::new(&[("samples", "count")]);
        add_mappings(&mut profile);
        let file_at = |address: u64| {
            let mut mappings = profile.encoded.mapping.iter();
            mappings
                .find(|it| (it.memory_start..it.memory_limit).contains(&address))
                .map(|it| it.filename)
        };
        let code = file_at(symbols as *const () as usize as u64);
        let data = file_at(&raw const profile as usize as u64);

        let program = std::env::current_exe().unwrap();
        assert_eq!(code, Some(profile.string(program.to_str().unwrap())));
        assert_eq!(data, None);
    }
}
