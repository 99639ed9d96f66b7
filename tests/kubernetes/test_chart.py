"""Tests the Helm chart against a real API server. No server process runs here."""

import json
import re

import pytest
import yaml
from cryptography import x509

from kotoba_server.settings import NodeSettings
from tests.documents import ROOT, blocks_of
from tests.kubernetes.control_plane import WITHIN_S
from tests.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(600)]

IMAGE = "--set image.repository=registry.example/kotoba"
OWN_SECRETS = "--set auth.existingSecret=my-auth --set tls.existingSecret=my-tls"
INSTALL = f"helm install graph ./helm {IMAGE}"
UPGRADE = "helm upgrade graph ./helm --reset-then-reuse-values --no-hooks"
# Helm 4's default way of waiting sometimes misses a deletion, and then reports a failure.
UNINSTALL = "helm uninstall graph --cascade foreground --wait=legacy"
TEMPLATE = f"helm template graph ./helm {IMAGE}"


def install(namespace, options="", pods=3):
    namespace.do(f"{INSTALL} {options}")
    eventually(lambda: len(namespace.uids("pods")) == pods, WITHIN_S, "admitted pods")


def secrets_of(namespace):
    return namespace.secret("graph-auth") | namespace.secret("graph-tls")


def rendered(namespace, options=""):
    text = namespace.do(f"{TEMPLATE} {OWN_SECRETS} {options}")
    return {document["kind"]: document for document in yaml.safe_load_all(text) if document}


def test_every_value_gives_valid_objects_of_the_restricted_profile(namespace):
    values = {
        "image": {"tag": "1", "pullPolicy": "Always", "pullSecrets": ["registry"]},
        "storage": {"size": "1024Gi", "className": "ssd"},
        "service": {"type": "LoadBalancer", "annotations": {"a": "b"}, "externalHost": "g.example"},
        "env": {"KOTOBA_HISTORY_RETENTION_MS": 604_800_000, "KOTOBA_LOG_FORMAT": "json"},
        "tls": {"clientSecret": "public"},
        "envSecret": "bucket",
        "oidc": "# A comment\ndbms.security.oidc.corp.audience=\\\n  graph\n",
        "serviceAccountName": "default",
        "podAnnotations": {"a": "b"},
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "database", "operator": "Exists"}],
        "priorityClassName": "database",
        "podLabels": {"azure.workload.identity/use": "true"},
        "podSecurityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "affinity": {"podAntiAffinity": {}},
        "topologySpreadConstraints": [
            {"topologyKey": "rack", "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
        ],
        "extraVolumes": [{"name": "import", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "import", "mountPath": "/import"}],
    }
    namespace.plane.create("/apis/scheduling.k8s.io/v1/priorityclasses", "database", value=1)
    (namespace.folder / "values.json").write_text(json.dumps(values))
    namespace.do(f"helm lint --strict ./helm {IMAGE} {OWN_SECRETS} --values values.json")
    install(namespace, "--values values.json")
    namespace.do(UPGRADE)
    # The namespace warns about a pod template that it would refuse.
    namespace.do("helm get hooks graph | kubectl create --warnings-as-errors --dry-run=server -f -")
    assert "PodSecurity" in namespace.refusal("kubectl run plain --image=registry.example/kotoba")

    pod = namespace.find("pods/graph-0")
    (container,) = pod["spec"]["containers"]
    assert values["podLabels"].items() < pod["metadata"]["labels"].items()
    for name in ("priorityClassName", "affinity", "topologySpreadConstraints"):
        assert pod["spec"][name] == values[name]
    assert pod["spec"]["securityContext"] == values["podSecurityContext"]
    assert container["securityContext"] == values["securityContext"]
    assert container["volumeMounts"][-1:] == values["extraVolumeMounts"]
    assert container["imagePullPolicy"] == "Always"
    variables = {entry["name"]: entry.get("value") for entry in container["env"]}
    assert variables["KOTOBA_HISTORY_RETENTION_MS"] == "604800000"
    assert variables["KOTOBA_OIDC_FILE"] == "/oidc/oidc.conf"
    assert pod["metadata"]["annotations"] == {"a": "b", "kotoba/oidc": values["oidc"]}
    settings = {f"KOTOBA_{name.upper()}" for name in NodeSettings.model_fields}
    assert variables.keys() - settings == {"KOTOBA_AUTH_PASSWORD", "KOTOBA_URL", "KOTOBA_KEY_FILE"}


@pytest.mark.parametrize("limit", ["1Gi", "16G"])
def test_a_pod_reserves_its_whole_memory_budget(namespace, limit):
    install(namespace, f"--set resources.limits.memory={limit} --set storage.size=1.5Ti")
    (container,) = namespace.find("pods/graph-0")["spec"]["containers"]
    assert container["resources"]["requests"]["memory"] == limit


def test_generated_secrets_survive_upgrades_and_a_reinstallation(namespace):
    install(namespace)
    first = secrets_of(namespace)
    namespace.do(f"{UPGRADE} --set replicas=5 --set image.tag=next")
    assert secrets_of(namespace) == first
    namespace.do(UNINSTALL)
    install(namespace, "--set replicas=5", pods=5)
    assert secrets_of(namespace) == first

    namespace.do(f"{UPGRADE} --set tls.serial=2")
    renewed = secrets_of(namespace)
    assert {key for key in first if first[key] != renewed[key]} == {"tls.crt", "tls.key"}
    authority = x509.load_pem_x509_certificate(first["ca.crt"])
    x509.load_pem_x509_certificate(renewed["tls.crt"]).verify_directly_issued_by(authority)
    assert "ca.key" not in json.dumps(namespace.find("pods/graph-0")["spec"])


def test_a_rendering_without_the_cluster_generates_no_secret(namespace):
    for options in ("", "--set auth.existingSecret=my-auth", "--set tls.existingSecret=my-tls"):
        assert "set auth.existingSecret and tls" in namespace.refusal(f"{TEMPLATE} {options}")
    objects = rendered(namespace)
    assert "Secret" not in objects
    assert not re.search("graph-(auth|tls)", json.dumps(objects))
    assert objects == rendered(namespace)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("", "dialled"),
        ("--set service.routing=null", "dialled"),
        ("--set service.routing=servers", "servers"),
    ],
)
def test_drivers_stay_at_the_dialled_address_by_default(namespace, options, expected):
    (container,) = rendered(namespace, options)["StatefulSet"]["spec"]["template"]["spec"][
        "containers"
    ]
    assert {"name": "KOTOBA_BOLT_ROUTING", "value": expected} in container["env"]


def test_the_values_of_the_manual_mount_plugins(namespace):
    _, values = blocks_of(ROOT / "docs/use/plugins.md", "text")
    (namespace.folder / "plugins.yaml").write_text(values)
    pod = rendered(namespace, "--values plugins.yaml")["StatefulSet"]["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    assert {"name": "plugins", "configMap": {"name": "plugins"}} in pod["volumes"]
    assert {"name": "plugins", "mountPath": "/plugins"} in container["volumeMounts"]
    assert {"name": "KOTOBA_PLUGINS_DIR", "value": "/plugins"} in container["env"]


def test_scaling_lists_every_pod_as_a_peer_and_restarts_none(namespace):
    one, five = (rendered(namespace, f"--set replicas={count}") for count in (1, 5))
    assert one["StatefulSet"]["spec"]["template"] == five["StatefulSet"]["spec"]["template"]
    peers = five["ConfigMap"]["data"]["peers"].split(",")
    assert [peer.partition(".")[0] for peer in peers] == [f"graph-{n}" for n in range(5)]


def test_the_alerts_are_those_of_the_monitoring_folder(namespace):
    objects = rendered(namespace, "--set monitoring.enabled=true --set monitoring.keySecret=key")
    alerts = yaml.safe_load((ROOT / "monitoring/alerts.yml").read_text())
    assert objects["PrometheusRule"]["spec"] == alerts


def application_chart(namespace):
    """Create the chart ``shop``, which depends on ours, and return its arguments for helm."""
    namespace.do("helm create shop && cp -rL helm shop/charts/kotoba")
    with (namespace.folder / "shop/Chart.yaml").open("a") as chart:
        chart.write("dependencies: [{name: kotoba, version: '*', condition: kotoba.enabled}]")
    return "shop ./shop --set kotoba.image.repository=registry.example/kotoba"


def test_a_dependency_shares_no_name_with_its_parent(namespace):
    shop = application_chart(namespace)
    assert "kotoba" not in namespace.do(f"helm template {shop} --set kotoba.enabled=false")
    namespace.do(f"helm install {shop}")
    services = namespace.uids("services")
    assert services.keys() == {"shop", "shop-kotoba", "shop-kotoba-servers"}
    namespace.do(f"helm upgrade {shop} --no-hooks --set kotoba.enabled=true")
    assert namespace.uids("services") == services


def test_a_dependency_that_has_the_name_of_its_release_keeps_it(namespace):
    shop = f"{application_chart(namespace)} --set fullnameOverride=web"
    namespace.do(f"helm install {shop} --set kotoba.fullnameOverride=shop")
    services = namespace.uids("services")
    namespace.do(f"helm upgrade {shop} --no-hooks --set kotoba.enabled=true")
    assert namespace.uids("services") == services

    offline = f"helm template {shop} {OWN_SECRETS.replace('--set ', '--set kotoba.')}"
    assert "serviceName: shop-servers" in namespace.do(offline)
    assert "serviceName: shop-kotoba-servers" in namespace.do(f"{offline},kotoba.enabled=true")


def test_harmful_changes_are_refused(namespace):
    assert "no image is published" in namespace.refusal("helm install graph ./helm")
    install(namespace, "--set replicas=5", pods=5)
    for change, reason in {
        "replicas=2": "cannot fall below the replication factor of 3",
        "replicas=4,maintenance=true": "end it, then scale down",
        "fullnameOverride=other": "set fullnameOverride=graph",
        "nameOverride=other": "set fullnameOverride=graph",
        "podDisruptionBudget.maxUnavailable=2": "maxUnavailable to at most 1",
        "updateStrategy.rollingUpdate.maxUnavailable=2": "'maxUnavailable' not allowed",
        "service.extraHosts={graph.example:7687}": "/service/extraHosts",
        "replicas=0": "/replicas",
        "replica=3": "'replica' not allowed",
        "partitionCount=6": "partitionCount is fixed at 64",
        "replicationFactor=5": "replicationFactor is fixed at 3",
        "storage.size=50Gi": "cannot change its storage",
        "storage.className=ssd": "cannot change its storage",
        "env.KOTOBA_DATA_DIR=/data/other": "/env/KOTOBA_DATA_DIR",
        "env.KOTOBA_PEERS=other:7080": "/env/KOTOBA_PEERS",
        "resources.limits.memory=null": "/resources",
        "resources.limits.memory=4096m": "/resources/limits/memory",  # thousandths of a byte
        "resources.limit.memory=4Gi": "'limit' not allowed",
    }.items():
        assert reason in namespace.refusal(f"{UPGRADE} --set {change}"), change
    namespace.do(f"helm install beside ./helm {IMAGE} --dry-run=server")

    namespace.do(UNINSTALL)
    assert "start it with replicas=5" in namespace.refusal(INSTALL)
    assert "uninstalled release graph" in namespace.refusal(f"helm install renamed ./helm {IMAGE}")
    namespace.do("kubectl delete secret graph-auth")
    assert "newly generated password" in namespace.refusal(f"{INSTALL} --set replicas=5")


def test_a_load_balancer_gets_session_affinity_only_on_request(namespace):
    balanced = "--set service.type=LoadBalancer"
    for options, affinity in (
        ("", "ClientIP"),
        (balanced, "None"),
        (f"{balanced} --set service.sessionAffinity=ClientIP", "ClientIP"),
    ):
        assert f"sessionAffinity: {affinity}" in namespace.do(f"{TEMPLATE} {OWN_SECRETS} {options}")


def test_every_rendered_object_names_its_namespace(namespace):
    optional = "--set monitoring.enabled=true,monitoring.keySecret=key,networkPolicy.enabled=true"
    text = namespace.do(f"{TEMPLATE} {OWN_SECRETS} {optional} --namespace 2030")
    objects = filter(None, yaml.safe_load_all(text))
    assert {document["metadata"].get("namespace") for document in objects} == {"2030"}


def test_the_job_runs_unless_the_change_is_known_to_keep_every_pod(namespace):
    install(namespace, "--set replicas=4", pods=4)
    for options, events in {
        "--set replicas=5 --dry-run=server": "pre-rollback",
        "--set replicas=4 --dry-run=server": "pre-rollback",
        "--set replicas=3 --dry-run=server": "pre-upgrade,pre-rollback",
        "--set replicas=4": "pre-upgrade,pre-rollback",
    }.items():
        job = rendered(namespace, options)["Job"]
        assert job["metadata"]["annotations"]["helm.sh/hook"] == events, options

    namespace.do("helm get hooks graph | kubectl create -f -")  # as after a timeout
    job = rendered(namespace, "--set replicas=4 --dry-run=server")["Job"]
    assert "pre-upgrade" in job["metadata"]["annotations"]["helm.sh/hook"]


def test_the_job_has_values_of_its_own(namespace):
    values = {
        "resources": {"limits": {"cpu": "1"}},
        "serviceAccountName": "jobs",
        "podLabels": {"team": "data"},
        "podAnnotations": {"linkerd.io/inject": "disabled"},
    }
    options = f"--set podLabels.mesh=on --set-json 'scaleDown={json.dumps(values)}'"
    pod = rendered(namespace, options)["Job"]["spec"]["template"]
    assert values == {
        "resources": pod["spec"]["containers"][0]["resources"],
        "serviceAccountName": pod["spec"]["serviceAccountName"],
        "podLabels": pod["metadata"]["labels"],
        "podAnnotations": pod["metadata"]["annotations"],
    }


def spec_of(namespace, kind):
    return json.loads(namespace.do(f"kubectl get {kind} graph --output json"))["spec"]


def test_a_running_release_is_exposed_and_restricted(namespace):
    install(namespace)
    namespace.do(f"{UPGRADE} --set service.type=NodePort,service.nodePorts.bolt=30687")
    assert spec_of(namespace, "service")["ports"][1]["nodePort"] == 30687

    ranges = "service.loadBalancerSourceRanges={192.0.2.0/24}"
    namespace.do(f"{UPGRADE} --set service.type=LoadBalancer --set {ranges}")
    assert spec_of(namespace, "service")["loadBalancerSourceRanges"] == ["192.0.2.0/24"]

    namespace.do(f"{UPGRADE} --set 'service.extraHosts={{a.example,b.example}}'")
    certificate = x509.load_pem_x509_certificate(secrets_of(namespace)["tls.crt"])
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName)[-2:] == ["a.example", "b.example"]

    shop = "networkPolicy.clients[0].podSelector.matchLabels.app=shop"
    namespace.do(f"{UPGRADE} --set 'networkPolicy.enabled=true,{shop}'")
    servers, _, clients = spec_of(namespace, "networkpolicy")["ingress"]
    assert servers == {"from": [{"podSelector": spec_of(namespace, "statefulset")["selector"]}]}
    assert clients["from"] == [{"podSelector": {"matchLabels": {"app": "shop"}}}]
    assert [port["port"] for port in clients["ports"]] == [8080, 7687]


def test_the_update_strategy_and_the_budget_of_a_running_release_change(namespace):
    install(namespace)
    rolling = spec_of(namespace, "statefulset")["updateStrategy"]
    for given, expected in (
        ("type=OnDelete --server-side=false", {"type": "OnDelete"}),
        ("rollingUpdate.partition=2", rolling | {"rollingUpdate": {"partition": 2}}),
        ("rollingUpdate.partition=0", rolling),
    ):
        namespace.do(f"helm upgrade graph ./helm {IMAGE} --set updateStrategy.{given}")
        assert spec_of(namespace, "statefulset")["updateStrategy"] == expected
    namespace.do(f"{UPGRADE} --set podDisruptionBudget.maxUnavailable=0")
    assert spec_of(namespace, "pdb")["maxUnavailable"] == 0
    namespace.do(f"{UPGRADE} --set podDisruptionBudget.enabled=false")
    assert "NotFound" in namespace.refusal("kubectl get pdb graph")


def test_a_pod_takes_probe_timings_a_sidecar_and_a_temporary_folder(namespace):
    options = "--set 'probes.liveness.failureThreshold=30,extraContainers[0].name=logs,tmpSize=1Gi'"
    pod = rendered(namespace, options)["StatefulSet"]["spec"]["template"]["spec"]
    server, sidecar = pod["containers"]
    assert {"failureThreshold": 30, "timeoutSeconds": 10}.items() < server["livenessProbe"].items()
    assert sidecar == {"name": "logs"}
    assert {"name": "tmp", "emptyDir": {"sizeLimit": "1Gi"}} in pod["volumes"]
    assert {"name": "tmp", "mountPath": "/tmp"} in server["volumeMounts"]


@pytest.mark.parametrize("wait_s", [0, 3600])
def test_the_grace_period_outlasts_the_wait_of_a_stopping_pod(namespace, wait_s):
    objects = rendered(namespace, f"--set-json stopWaitSeconds={wait_s}")
    pod = objects["StatefulSet"]["spec"]["template"]["spec"]
    (server,) = pod["containers"]
    assert {"name": "KOTOBA_STOP_WAIT_MS", "value": str(wait_s * 1000)} in server["env"]
    assert pod["terminationGracePeriodSeconds"] == wait_s + 60


@pytest.mark.parametrize("options", ["", "--set service.type=LoadBalancer,service.externalHost=g"])
def test_the_values_of_the_previous_chart_keep_what_clients_rely_on(namespace, options):
    namespace.do(f"helm install graph {namespace.previous_chart()} {IMAGE} {options}")
    before = secrets_of(namespace), spec_of(namespace, "service"), spec_of(namespace, "pdb")
    namespace.do("helm upgrade graph ./helm --reuse-values")
    after = secrets_of(namespace), spec_of(namespace, "service"), spec_of(namespace, "pdb")
    assert after == before

    # The templates have the same defaults as values.yaml, which that upgrade has not read.
    # Only the default of the routing has changed.
    manifest = namespace.do("helm get manifest graph")
    assert manifest.count("value: servers}") == 1
    namespace.do(UPGRADE)
    expected = manifest.replace("value: servers}", "value: dialled}")
    assert namespace.do("helm get manifest graph") == expected
