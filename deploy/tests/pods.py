"""What Kubernetes makes of rendered manifests, as far as the tests need it.

    pods.py own MANIFEST                 prints the objects of Kubernetes itself, without those of operators
    pods.py fixed MANIFEST               prints what restarts pods when it changes, and what cannot be changed
    pods.py lay MANIFEST DIRECTORY       writes files, arguments, environment and mounts of each pod into a directory of its own
    pods.py jobs MANIFEST DIRECTORY      does the same for the pod of each Job and CronJob
    pods.py reachable MANIFEST           fails if peers, operators or Prometheus need a pod to be ready, or an outage restarts it

Secrets are not in manifests: DIRECTORY/secrets/NAME has a file for each key.
"""

import base64
import json
import os
import pathlib
import shutil
import sys

import yaml


def objects(manifest):
    return [item for one in yaml.safe_load_all(open(manifest)) if one for item in one.get("items", [one])]


def config_maps(found):
    def files(one):
        texts = {file: text.encode() for file, text in one.get("data", {}).items()}
        return texts | {file: base64.b64decode(text) for file, text in one.get("binaryData", {}).items()}

    return {one["metadata"]["name"]: files(one) for one in found if one["kind"] == "ConfigMap"}


def own(manifest):
    groups = ("v1", "apps/v1", "batch/v1", "autoscaling/v2", "policy/v1", "networking.k8s.io/v1")
    yaml.safe_dump_all([one for one in objects(manifest) if one["apiVersion"] in groups], sys.stdout, explicit_start=True)


def fixed(manifest):
    parts = ["serviceName", "selector", "template", "volumeClaimTemplates"]
    sets = [one for one in objects(manifest) if one["kind"] == "StatefulSet"]
    print(json.dumps({one["metadata"]["name"]: {part: one["spec"][part] for part in parts} for one in sets}, indent=1))


def reachable(manifest: str) -> None:
    for one in objects(manifest):
        name = one["metadata"]["name"]
        if one["kind"] == "Service":
            is_internal = any(port["name"] in ("peers", "http") for port in one["spec"]["ports"])
            assert one["spec"].get("publishNotReadyAddresses", False) == is_internal, f"{name}: only clients may depend on readiness"
        if one["kind"] == "StatefulSet":
            assert one["spec"]["podManagementPolicy"] == "Parallel", f"{name}: an unready pod keeps the others from starting"
            container = one["spec"]["template"]["spec"]["containers"][0]
            for probe in container.keys() & {"startupProbe", "livenessProbe"}:
                assert container[probe]["httpGet"]["path"] == "/livez", f"{name}: its {probe} restarts pods in a WAN outage"


def lay(manifest, directory):
    found = objects(manifest)
    maps = config_maps(found)
    for one in found:
        if one["kind"] == "StatefulSet":
            for at in range(one["spec"]["replicas"]):
                lay_pod(f"{one['metadata']['name']}-{at}", one["spec"]["template"]["spec"], maps, pathlib.Path(directory))


def jobs(manifest: str, directory: str) -> None:
    found = objects(manifest)
    for one in found:
        if one["kind"] == "Job":
            lay_pod(one["metadata"]["name"], one["spec"]["template"]["spec"], config_maps(found), pathlib.Path(directory))
        if one["kind"] == "CronJob":
            lay_pod(one["metadata"]["name"], one["spec"]["jobTemplate"]["spec"]["template"]["spec"], {}, pathlib.Path(directory))


def lay_pod(name, pod, maps, directory):
    place = directory / name
    container, context = pod["containers"][0], pod["securityContext"]
    group = context["fsGroup"]
    sources = {"data": give(place / "data", group, 0o775)}
    for volume in pod["volumes"]:
        source = place / volume["name"]
        shutil.rmtree(source, ignore_errors=True)
        if "configMap" in volume:
            give(source, group, 0o755)
            for file, text in maps[volume["configMap"]["name"]].items():
                (source / file).write_bytes(text)
        else:
            shutil.copytree(directory / "secrets" / volume["secret"]["secretName"], source)
            for file in source.iterdir():
                give(file, group, volume["secret"]["defaultMode"])
        sources[volume["name"]] = source

    def value(entry):
        reference = entry.get("valueFrom", {})
        if reference.get("fieldRef", {}).get("fieldPath") == "metadata.labels['topology.kubernetes.io/zone']":
            return f"zone-{name.rsplit('-', 1)[1]}"
        if "fieldRef" in reference:
            assert reference["fieldRef"]["fieldPath"] == "metadata.name", reference
            return name
        if "secretKeyRef" in reference:
            secret = reference["secretKeyRef"]
            file = directory / "secrets" / secret["name"] / secret["key"]
            return None if secret.get("optional") and not file.exists() else file.read_text()
        return entry["value"]

    environment = {entry["name"]: value(entry) for entry in container["env"] if value(entry) is not None}
    for entry in container.get("envFrom", []):
        environment.update({file.name: file.read_text() for file in (directory / "secrets" / entry["secretRef"]["name"]).iterdir()})

    def filled(argument):
        for variable, text in environment.items():
            argument = argument.replace(f"$({variable})", text)
        return argument

    lines = {
        "arguments": [filled(argument) for argument in container["args"]],
        "environment": [f"{variable}={text}" for variable, text in environment.items()],
        "mounts": [f"{sources[mount['name']]} {mount['mountPath']}" for mount in container["volumeMounts"]],
        "user": [f"{context['runAsUser']}:{context['runAsGroup']}"],
    }
    if "lifecycle" in container:
        lines["pre-stop"] = container["lifecycle"]["preStop"]["exec"]["command"][1:]
        lines["probes"] = ["{scheme} {path}".format(**container[probe]["httpGet"]) for probe in ("livenessProbe", "readinessProbe")]
    for file, content in lines.items():
        (place / file).write_text("".join(line + "\n" for line in content))


def give(path, group, mode):
    if not path.exists():
        path.mkdir(parents=True)
    os.chown(path, 0, group)
    path.chmod(mode)
    return path


if __name__ == "__main__":
    {"own": own, "fixed": fixed, "lay": lay, "jobs": jobs, "reachable": reachable}[sys.argv[1]](*sys.argv[2:])
