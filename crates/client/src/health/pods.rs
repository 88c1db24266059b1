//! The advice for a group that the Helm chart runs, where `helm` and `kubectl` take the place of some commands.
//!
//! The chart's host names tell of it, and of the names that `kubectl` needs. They choose only words, never a server.

use super::{Cure, Finding};
use crate::group::Picture;
use crate::topology::{Node, Topology};
use crate::{Cause, Failure};

/// A release of the chart with the layout `quorum`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release<'a> {
    /// The name of its StatefulSet.
    name: &'a str,
    namespace: &'a str,
}

/// The pod and the release in a host name of the form `NAME-N.NAME-pods.NAMESPACE.svc.DOMAIN`.
fn locate(host: &str) -> Option<(&str, Release<'_>)> {
    let [pod, service, namespace, "svc", _] = host.splitn(5, '.').collect::<Vec<_>>()[..] else { return None };
    let (name, ordinal) = pod.rsplit_once('-')?;

    // The operator pastes these words into a shell.
    let is_plain = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
    let is_pod = ordinal.parse::<u8>().is_ok() && service.strip_suffix("-pods") == Some(name);
    (is_plain && is_pod).then_some((pod, Release { name, namespace }))
}

/// Words the cures for pods, if the chart runs this group.
pub fn advise_for_pods(topology: &Topology, findings: &mut [Finding]) {
    let Some(release) = Release::of(topology) else { return };
    let groups = Picture::all_in(topology);
    let primary = groups.iter().find_map(Picture::primary).and_then(|primary| primary.server.machine.as_deref());

    // With the user `default`, a client without a host reaches the server of its own pod.
    let primary = primary.filter(|host| locate(host).is_some()).unwrap_or("PRIMARY");
    for finding in findings {
        let nodes: Vec<&Node> = finding.nodes.iter().map(|at| &topology.nodes[*at]).collect();
        let other = release.cure(finding, &nodes, &groups);
        finding.cure = release.words(other.as_ref().unwrap_or(&finding.steps), primary);
    }
}

impl<'a> Release<'a> {
    /// The release that runs these servers, if any does.
    pub fn of(topology: &'a Topology) -> Option<Self> {
        topology.servers().find_map(|seen| Some(locate(seen.server.machine.as_deref()?)?.1))
    }

    fn kubectl(self, words: &str) -> String {
        format!("kubectl -n {} {words}", self.namespace)
    }

    /// The commands that give a pod a new volume.
    pub fn replace_volume(self, pod: &str) -> String {
        let claim = self.kubectl(&format!("delete pvc data-{pod} --wait=false"));
        format!("{claim}, then {}", self.kubectl(&format!("delete pod {pod}")))
    }

    fn archiver_log(self) -> String {
        // As the chart shortens it.
        let name = format!("{:.43}", self.name);
        let log = self.kubectl(&format!("logs {}-archiver-0", name.strip_suffix('-').unwrap_or(&name)));
        format!("{log}. {}", self.missing_pod())
    }

    fn missing_pod(self) -> String {
        format!("If there is no such pod: {}", self.kubectl("get events --field-selector reason=FailedCreate"))
    }

    /// The words of a cure in this release, whose primary has this host name.
    fn words(self, cure: &Cure, primary: &str) -> String {
        match cure {
            Cure::Text(_) | Cure::AddMachine(_) => cure.on_machines(),
            Cure::Joined(first, second) => self.words(first, primary) + &self.words(second, primary),
            Cure::Restart => self.kubectl(&format!("rollout restart statefulset/{}", self.name)),
            Cure::Recover(_) => format!("open a pod's shell with kubectl exec -it, and {}", cure.on_machines()),
            Cure::OnPrimary(words) => format!("rekindle cli -h {primary} {words}"),
            Cure::LocalFile => "the chart's value config".into(),
            Cure::Renewal => "Put it into the Secret of tls.existingSecret, which needs no restart.".into(),
        }
    }

    /// The cure in a pod, where it is a different one as a whole.
    fn cure(self, finding: &Finding, nodes: &[&Node], groups: &[Picture]) -> Option<Cure> {
        // Copied data names the pods of another release, whose namesakes here must not lose their volumes.
        let pod = match nodes.first().and_then(|node| locate(&node.address.host)) {
            Some((pod, release)) if release == self && nodes.len() == 1 => pod,
            Some(_) | None => "POD",
        };
        let has_primary = groups.iter().any(|group| group.primary().is_some());
        let adds_machine = finding.steps.adds_machine();

        let text: String = match finding.check {
            "unreachable" => self.cure_for_silence(nodes.first()?, pod, has_primary),
            "quorum-not-joined" if has_primary => return Some(self.cure_for_outsider(nodes.first()?, pod, groups)),
            "quorum-not-founded" => format!(
                "The pods found the group once all of them run, if at most one has keys. To see what they wait for: {}",
                self.kubectl(&format!("logs {}-0", self.name))
            ),
            "quorum-degraded" if adds_machine => {
                format!("Get all pods running, and the voters follow them: {}", self.kubectl("get pods"))
            }
            "quorum-cannot-store" => "Check the voters' volumes, and enlarge the claims of those that are full.".into(),
            "zone-critical" if adds_machine => format!(
                "The nodes must be in three zones, and the chart's value zones must be on. To move one pod, run {}",
                self.replace_volume("POD")
            ),
            "duplicate-voter" => {
                format!(
                    "One volume is a copy of another. For the pod with the copy, run {}",
                    self.replace_volume("POD")
                )
            }
            "not-examined" if !matches!(nodes.first()?.report, Err(Failure::Unreachable(_))) => return None,
            "wrong-machine" | "not-callable" | "not-examined" => {
                "After a pod has restarted, the cluster's DNS may give its old address \
                for 30 s. If this lasts, check the DNS, and that the network lets the pods reach each other."
                    .into()
            }
            "rights-missing" => "A new password in the Secret takes a minute or two to reach all pods. \
                If this lasts, delete the pod that has the old one."
                .into(),
            "password-differs" => {
                let text = "Each start takes the passwords from the Secret. Once all clients have those: ";
                return Some(Cure::from(text).then(Cure::Restart));
            }
            "certificate-unusable" => "Correct the Secret of tls.existingSecret. Restart no pod before.".into(),
            "config-unusable" => "Correct the chart's value config and its Secrets before a pod restarts.".into(),
            "archiver-gone" => format!("Read the archiver's log: {}", self.archiver_log()),
            "archiver-missing" => {
                let text = format!(
                    "Read the archiver's log: {}. To do without a backup, upgrade with archive.enabled=false, \
                     and after the rollout run ",
                    self.archiver_log()
                );
                return Some(Cure::from(text).then(Cure::OnPrimary("config set archive-expected no".into())));
            }
            "folder-outdated" => "A new number of pods takes a minute or two to reach this one. \
                Change it with helm upgrade --set replicas=N, since kubectl scale does not tell the pods."
                .into(),
            "standby-too-small" => "The chart has no standby site. Start more servers there as you did those.".into(),
            _ => return None,
        };
        Some(text.into())
    }

    fn cure_for_silence(self, node: &Node, pod: &str, has_primary: bool) -> String {
        if matches!(&node.report, Err(Failure::Unreachable(why)) if matches!(why.cause, Cause::Distrusted(_))) {
            return "Put a valid certificate and its ca.crt into the Secret of tls.existingSecret.".into();
        }

        // This word is a prefix for `kubectl describe`, so the release's name shows all its pods.
        let described = if pod == "POD" { self.name } else { pod };
        let look =
            format!("See why with {}. {}", self.kubectl(&format!("describe pod {described}")), self.missing_pod());

        // Without a primary, this volume may have the only copy of a write.
        if !has_primary {
            return look;
        }
        format!("{look}. If its volume or its node is gone for good, run {}", self.replace_volume(pod))
    }

    fn cure_for_outsider(self, node: &Node, pod: &str, groups: &[Picture]) -> Cure {
        if groups.iter().any(|group| group.is_removed(&node.address)) {
            let admission = format!("quorum admit {} {}", node.address.host, node.address.port);
            Cure::from("To let it in again, run ").then(Cure::OnPrimary(admission))
        } else if node.server().is_some_and(|server| server.keys > 0 && server.group_id().is_none()) {
            format!("It has keys of its own. To give them up, run {}", self.replace_volume(pod)).into()
        } else {
            format!("It joins by itself. If it does not, see why with {}", self.kubectl(&format!("logs {pod}"))).into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_host_names_of_the_chart_name_a_release() {
        let release = Release { name: "shop-db", namespace: "live" };
        assert_eq!(locate("shop-db-2.shop-db-pods.live.svc.cluster.local"), Some(("shop-db-2", release)));

        for host in ["db1", "a-0.a-headless.b.svc.c", "a-x.a-pods.b.svc.c", "a-0.a-pods.b.c.d", "a-0.a-pods.$(b).svc.c"]
        {
            assert_eq!(locate(host), None, "{host}");
        }
    }
}
