//! Reports whether the data of a Kubernetes workload outlives its pods. `kubectl` fetches the workload's definition.

use std::process::{Command, Stdio};

use serde::Serialize;
use serde_json::Value;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;

/// The kinds of workload, each with its short name.
const KINDS: [(&str, &str); 5] =
    [("pod", "po"), ("deployment", "deploy"), ("statefulset", "sts"), ("daemonset", "ds"), ("replicaset", "rs")];
/// The data directories of database images, by the end of the image's name. The first match counts.
const DATA_PATHS: [(&str, &str); 9] = [
    ("bitnami/postgresql", "/bitnami/postgresql/data"),
    ("bitnami/mysql", "/bitnami/mysql/data"),
    ("bitnami/mariadb", "/bitnami/mariadb/data"),
    ("postgres", "/var/lib/postgresql/data"),
    ("postgis", "/var/lib/postgresql/data"),
    ("mysql", "/var/lib/mysql"),
    ("mariadb", "/var/lib/mysql"),
    ("opensearchproject/opensearch", "/usr/share/opensearch/data"),
    ("elasticsearch/elasticsearch", "/usr/share/elasticsearch/data"),
];
/// Where the chart's sidecar keeps its own state, which says nothing about the application's.
const AGENT_PATH: &str = "/var/lib/strongroom";
/// Volume types that Kubernetes fills, and in which no application keeps data.
const CONFIGURATION: [&str; 6] = ["configMap", "secret", "projected", "downwardAPI", "image", "gitRepo"];
/// Volume types that are deleted with their pod. An inline `csi` volume is one.
const EPHEMERAL: [&str; 3] = ["emptyDir", "ephemeral", "csi"];

/// How long data lasts, the shortest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Storage {
    /// It is lost with its pod.
    Ephemeral,
    /// It stays on one node, and does not follow the pod to another.
    Node,
    /// It outlives the pod.
    Persistent,
}

/// One directory of a container.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct DataVolume {
    /// The container's name.
    pub container: String,
    /// The directory.
    pub path: String,
    /// The volume that holds it; null for the container's own file system.
    pub volume: Option<String>,
    /// The volume's type as Kubernetes names it, `volumeClaimTemplate`, or `container`.
    pub kind: String,
    /// How long its data lasts.
    pub storage: Storage,
}

/// Where a workload keeps its data.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct WorkloadStorage {
    /// The workload, as `NAMESPACE/KIND/NAME`.
    pub workload: String,
    /// The least durable storage of its data directories. If none is known: the most durable of its writable volumes.
    pub storage: Storage,
    /// Whether the data directories are known, from the request or from the images.
    pub data_path_known: bool,
    /// Those directories, or else all writable volumes.
    pub volumes: Vec<DataVolume>,
}

/// Inspects `[NAMESPACE/]KIND/NAME` in the current context of `kubectl`.
pub fn inspect(workload: &str, data_path: Option<&str>) -> Result<WorkloadStorage, Failure> {
    let (namespace, kind, name) = parse(workload)?;
    if let Some(relative) = data_path.filter(|path| !path.starts_with('/')) {
        return Err(Failure::new(Code::Usage, format!("--data-path {} is not absolute", text::shown(relative)))
            .advise("Give the directory as the container sees it, such as /var/lib/mysql."));
    }
    let mut kubectl = Command::new("kubectl");
    kubectl.args(["get", kind, name, "--output=json", "--request-timeout=30s"]).stdin(Stdio::null());
    let output = kubectl.args(namespace.map(|it| format!("--namespace={it}"))).output();
    let output =
        output.attempt(|| "can't run kubectl").map_err(|it| it.advise("Install kubectl, and add it to PATH."))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let cause = text::shown(stderr.trim().lines().last().unwrap_or_default());
        let (code, next) = if cause.contains("(NotFound)") {
            (Code::NotFound, format!("List the workloads with `kubectl get {kind} --all-namespaces`."))
        } else {
            (Code::SourceUnreachable, format!("Check KUBECONFIG and the context with `kubectl auth can-i get {kind}`."))
        };
        return Err(Failure::because(code, format!("kubectl can't read {workload}"), cause).advise(next));
    }
    let object: Value = serde_json::from_slice(&output.stdout).attempt(|| "kubectl printed invalid JSON")?;
    Ok(assess(&object, data_path))
}

fn parse(workload: &str) -> Result<(Option<&str>, &'static str, &str), Failure> {
    let is_name = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.chars().all(|it| it.is_ascii_alphanumeric() || "-.".contains(it))
    };
    let kind = |typed: &str| {
        let typed = typed.to_ascii_lowercase();
        let is_meant = |(kind, short): &(&str, &str)| typed == *short || typed.trim_end_matches('s') == *kind;
        KINDS.into_iter().find(is_meant).map(|(kind, _)| kind)
    };
    let parsed = match workload.split('/').collect::<Vec<_>>()[..] {
        [typed, name] => kind(typed).map(|kind| (None, kind, name)),
        [namespace, typed, name] if is_name(namespace) => kind(typed).map(|kind| (Some(namespace), kind, name)),
        _ => None,
    };
    parsed.filter(|(_, _, name)| is_name(name)).ok_or_else(|| {
        let kinds = KINDS.map(|(kind, _)| kind).join(", ");
        Failure::new(Code::Usage, format!("--kubernetes {} is not a workload", text::shown(workload)))
            .advise(format!("Give [NAMESPACE/]KIND/NAME, such as netbox/statefulset/postgres. The kinds are: {kinds}."))
    })
}

fn list<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn string<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

fn assess(object: &Value, data_path: Option<&str>) -> WorkloadStorage {
    let pod = object.pointer("/spec/template").unwrap_or(object);
    let containers = list(pod, "/spec/containers");
    let locate = |container, path: &str| locate(object, pod, container, path);
    let mut volumes: Vec<DataVolume> =
        containers.iter().filter_map(|it| Some(locate(it, data_path.or_else(|| image_data_path(it))?))).collect();
    // A sidecar does not have the directory that was named for the database.
    if data_path.is_some() && volumes.iter().any(|it| it.volume.is_some()) {
        volumes.retain(|it| it.volume.is_some());
    }
    let known = volumes.iter().map(|it| it.storage).min();
    if known.is_none() {
        for container in containers {
            let writable =
                list(container, "/volumeMounts").iter().filter(|it| it.get("readOnly") != Some(&true.into()));
            volumes.extend(writable.map(|mount| locate(container, string(mount, "/mountPath"))));
        }
        volumes.retain(|it| !CONFIGURATION.contains(&it.kind.as_str()) && it.path != AGENT_PATH);
    }
    let parts = ["/metadata/namespace", "/kind", "/metadata/name"].map(|pointer| string(object, pointer));
    WorkloadStorage {
        workload: parts.join("/").to_ascii_lowercase(),
        storage: known.or_else(|| volumes.iter().map(|it| it.storage).max()).unwrap_or(Storage::Ephemeral),
        data_path_known: known.is_some(),
        volumes,
    }
}

fn image_data_path(container: &Value) -> Option<&str> {
    let variable = list(container, "/env").iter().find(|it| string(it, "/name") == "PGDATA");
    let image = string(container, "/image").split('@').next().unwrap_or_default();
    let image = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(name, _)| name);
    let is_image = |name: &str| image.strip_suffix(name).is_some_and(|rest| rest.is_empty() || rest.ends_with('/'));
    let default = || DATA_PATHS.into_iter().find(|(name, _)| is_image(name)).map(|(_, path)| path);
    variable.map(|it| string(it, "/value")).filter(|path| path.starts_with('/')).or_else(default)
}

/// Finds the innermost mount that contains a path.
fn locate(object: &Value, pod: &Value, container: &Value, path: &str) -> DataVolume {
    let contains = |mount: &&Value| std::path::Path::new(path).starts_with(string(mount, "/mountPath"));
    let mount =
        list(container, "/volumeMounts").iter().filter(contains).max_by_key(|it| string(it, "/mountPath").len());
    let volume = mount.map(|it| string(it, "/name"));
    let kind = volume.map_or("container", |name| {
        let templates = list(object, "/spec/volumeClaimTemplates");
        if templates.iter().any(|it| string(it, "/metadata/name") == name) {
            return "volumeClaimTemplate";
        }
        let declared = list(pod, "/spec/volumes").iter().find(|it| string(it, "/name") == name);
        let kind = declared.and_then(Value::as_object).and_then(|it| it.keys().find(|key| *key != "name"));
        kind.map_or("emptyDir", String::as_str)
    });
    let storage = match kind {
        "hostPath" => Storage::Node,
        _ if volume.is_none() || EPHEMERAL.contains(&kind) || CONFIGURATION.contains(&kind) => Storage::Ephemeral,
        _ => Storage::Persistent,
    };
    let (container, volume) = (string(container, "/name").to_owned(), volume.map(str::to_owned));
    DataVolume { container, path: path.to_owned(), volume, kind: kind.to_owned(), storage }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn storage(image: &str, mounts: &[(&str, &str)], data_path: Option<&str>) -> (Storage, bool) {
        let mounts: Vec<_> = mounts.iter().map(|(name, path)| json!({"name": name, "mountPath": path})).collect();
        let pod = json!({"spec": {
            "containers": [{"name": "db", "image": image, "volumeMounts": mounts}, {"name": "exporter", "image": "postgres-exporter"}],
            "volumes": [{"name": "claim", "persistentVolumeClaim": {}}, {"name": "tmp", "emptyDir": {}}, {"name": "host", "hostPath": {}}],
        }});
        let found = assess(&json!({"spec": {"template": pod}}), data_path);
        (found.storage, found.data_path_known)
    }

    #[test]
    fn the_innermost_mount_of_the_data_directory_decides() {
        let image = "registry.example:5000/library/mysql:8.4";
        assert_eq!(storage(image, &[("claim", "/var/lib/mysql/")], None), (Storage::Persistent, true));
        assert_eq!(
            storage(image, &[("claim", "/var/lib"), ("tmp", "/var/lib/mysql")], None),
            (Storage::Ephemeral, true)
        );
        assert_eq!(storage(image, &[("claim", "/var/lib/my")], None), (Storage::Ephemeral, true));
        assert_eq!(storage(image, &[("host", "/srv")], Some("/srv/db")), (Storage::Node, true));
    }

    #[test]
    fn an_unknown_image_is_judged_by_its_writable_volumes() {
        assert_eq!(storage("app", &[("tmp", "/tmp"), ("claim", "/data")], None), (Storage::Persistent, false));
        assert_eq!(storage("app", &[("tmp", "/data"), ("claim", AGENT_PATH)], None), (Storage::Ephemeral, false));
        assert_eq!(storage("app", &[], None), (Storage::Ephemeral, false));
    }

    #[test]
    fn a_workload_is_never_taken_for_an_option() {
        assert_eq!(parse("ns/STS/db").unwrap(), (Some("ns"), "statefulset", "db"));
        assert_eq!(parse("deployments/db").unwrap(), (None, "deployment", "db"));
        for text in ["db", "secret/db", "pod/--all", "-n/pod/db", "pod/", "a/b/pod/c"] {
            assert_eq!(parse(text).unwrap_err().code(), Code::Usage, "{text}");
        }
    }
}
