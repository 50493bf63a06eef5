//! Builds OCI image archives without a container engine: one for each architecture, and one
//! multi-architecture image.

use std::{fs, path::PathBuf};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{
    binary::Binary,
    release::{Release, VERSION},
    tree::{PROGRAM, TEXT, Tree, sha256},
};
use crate::shell::{capture, command};

/// The documented limit on the compressed size of the image.
const LAYER_BYTES_MAX: u64 = 20_000_000;

/// Mozilla's root certificates, from the package ca-certificates. The bundle in `/etc/ssl` would
/// include the build machine's private CAs.
const ROOTS: &str = "/usr/share/ca-certificates/mozilla";

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

pub(super) fn archives(release: &Release) -> Result<Vec<PathBuf>> {
    let all = Tree::new(release)?;
    let mut files = Vec::new();
    let mut manifests = Vec::new();
    for binary in &release.binaries {
        let layout = Tree::new(release)?;
        let manifest = image(release, binary, &layout)?;
        files.push(finish(release, &layout, manifest.clone(), binary.arch.name)?);
        manifests.push(manifest);
        for blob in fs::read_dir(layout.path().join("blobs/sha256"))? {
            let blob = blob?;
            all.copy(&format!("blobs/sha256/{}", blob.file_name().display()), TEXT, blob.path())?;
        }
    }
    if manifests.len() > 1 {
        let index = blob(&all, INDEX, index(&manifests))?;
        files.push(finish(release, &all, index, "multi")?);
    }
    Ok(files)
}

/// Writes the layer, the configuration and the manifest, and returns the manifest's descriptor.
fn image(release: &Release, binary: &Binary, layout: &Tree) -> Result<Value> {
    let scratch = Tree::new(release)?;
    let packed = scratch.place("layer")?;
    let diff_id = file_system(release, binary)?.tar_gz(&packed)?;
    let arch = binary.arch.name;
    let bytes = fs::metadata(&packed)?.len();
    ensure!(
        release.trial || bytes <= LAYER_BYTES_MAX,
        "the image for {arch} has {bytes} bytes compressed, more than {LAYER_BYTES_MAX}"
    );
    let layer = blob(layout, LAYER, fs::read(&packed)?)?;
    let created =
        capture(command("date").args(["-u", &format!("-d@{}", release.time), "+%FT%TZ"]))?;
    // Like etcd's image, this has no entry point, so `run IMAGE etcdctl version` selects the
    // program.
    let mut config = json!({
        "architecture": arch,
        "os": "linux",
        "created": created.trim(),
        "config": {
            "Cmd": ["/usr/local/bin/etcd"],
            "Env": ["PATH=/usr/local/bin:/usr/bin:/bin"],
            "ExposedPorts": { "2379/tcp": {}, "2380/tcp": {} },
            "WorkingDir": "/var/lib/etcd",
            "Labels": {
                "org.opencontainers.image.title": "oxetcd",
                "org.opencontainers.image.version": VERSION,
                "org.opencontainers.image.licenses": "Apache-2.0",
            },
        },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{diff_id}")] },
        "history": [{ "created": created.trim(), "created_by": "cargo xtask image" }],
    });
    if let Some(url) = &release.manual.url {
        let labels = &mut config["config"]["Labels"];
        labels["org.opencontainers.image.url"] = json!(format!("{url}/"));
        labels["org.opencontainers.image.documentation"] = json!(format!("{url}/docs/"));
    }
    let config = blob(layout, CONFIG, config.to_string())?;
    // Docker's own image store reads this file instead of the index.
    let docker = json!([
        { "Config": path_of(&config), "RepoTags": [release.image], "Layers": [path_of(&layer)] }
    ]);
    layout.write("manifest.json", TEXT, docker.to_string())?;
    let manifest =
        json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer] });
    let mut descriptor = blob(layout, MANIFEST, manifest.to_string())?;
    descriptor["platform"] = json!({ "architecture": arch, "os": "linux" });
    Ok(descriptor)
}

/// Lays out the only layer. It uses hard links, because `docker cp` does not follow symbolic links.
fn file_system<'r>(release: &'r Release, binary: &Binary) -> Result<Tree<'r>> {
    let tree = Tree::new(release)?;
    tree.tools("usr/local/bin", &binary.path)?;
    tree.link("bin/sh", "usr/local/bin/etcd")?;
    for library in binary.libraries()? {
        // The image has no `ld.so.cache`, so the loader searches only its default directories.
        let path = match library.rsplit_once('/') {
            Some((_, name)) if !library.starts_with("/lib") => format!("lib/{name}"),
            _ => library.trim_start_matches('/').to_owned(),
        };
        tree.copy(&path, PROGRAM, &library)?;
    }
    tree.write("etc/ssl/certs/ca-certificates.crt", TEXT, root_certificates()?)?;
    tree.write("etc/nsswitch.conf", TEXT, "hosts: files dns\n")?;
    let users = "root:x:0:0::/root:/bin/sh\nnonroot:x:65532:65532::/tmp:/bin/sh\n";
    tree.write("etc/passwd", TEXT, users)?;
    tree.write("etc/group", TEXT, "root:x:0:\nnonroot:x:65532:\n")?;
    tree.copy("usr/share/doc/oxetcd/LICENSE", TEXT, "LICENSE")?;
    tree.notices("usr/share/doc/oxetcd")?;
    tree.dir("root", 0o700)?;
    tree.dir("tmp", 0o1777)?;
    tree.dir("var/etcd", PROGRAM)?;
    tree.dir("var/lib/etcd", PROGRAM)?;
    Ok(tree)
}

fn root_certificates() -> Result<String> {
    let files = fs::read_dir(ROOTS).into_iter().flatten();
    let texts = files.map(|file| Ok(fs::read_to_string(file?.path())?.trim().to_owned() + "\n"));
    let mut texts = texts.collect::<Result<Vec<_>>>()?;
    ensure!(!texts.is_empty(), "no certificates in {ROOTS}: install ca-certificates");
    texts.sort();
    Ok(texts.concat())
}

/// Stores bytes under their digest, and returns their descriptor.
fn blob(layout: &Tree, media_type: &str, bytes: impl AsRef<[u8]>) -> Result<Value> {
    layout.write("blob", TEXT, &bytes)?;
    let unnamed = layout.place("blob")?;
    let digest = format!("sha256:{}", sha256(&unnamed)?);
    let size = bytes.as_ref().len();
    let descriptor = json!({ "mediaType": media_type, "digest": digest, "size": size });
    fs::rename(unnamed, layout.place(&path_of(&descriptor))?)?;
    Ok(descriptor)
}

fn path_of(descriptor: &Value) -> String {
    let digest = descriptor["digest"].as_str().expect("a descriptor has a digest");
    format!("blobs/{}", digest.replace(':', "/"))
}

fn index(manifests: &[Value]) -> String {
    json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": manifests }).to_string()
}

/// Names the image and packs the layout.
fn finish(release: &Release, layout: &Tree, mut top: Value, arch: &str) -> Result<PathBuf> {
    // containerd reads the first name, podman and skopeo the second.
    top["annotations"] = json!({
        "io.containerd.image.name": release.image,
        "org.opencontainers.image.ref.name": release.image,
    });
    println!("{arch}: {}@{}", release.image, top["digest"].as_str().unwrap_or_default());
    layout.write("index.json", TEXT, index(&[top]))?;
    layout.write("oci-layout", TEXT, r#"{"imageLayoutVersion":"1.0.0"}"#)?;
    let file = release.out.join(format!("etcd-v{}-linux-{arch}.oci.tar", release.etcd));
    layout.tar(&file)?;
    Ok(file)
}
