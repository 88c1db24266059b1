//! Sessions at a terminal: those of the documents, and those in `sessions/`, which check more than a reader wants to type.

use crate::support::docker::Engine;

fn replay(document: &str) {
    let Some(engine) = Engine::start() else { return };
    engine.replay(document);
}

fn follow_readme(folder: &str) {
    let Some(mut engine) = Engine::start() else { return };
    engine.enter(folder);
    engine.replay(&format!("{folder}/README.md"));
}

#[test]
fn replicas_follow_with_options_in_the_command() {
    follow_readme("compose/replicas");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn replicas_follow_with_passwords_in_mounted_files() {
    follow_readme("compose/files");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn sentinels_fail_over_by_host_names() {
    follow_readme("compose/sentinel");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn three_voters_fail_over_without_sentinels() {
    follow_readme("compose/quorum");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_group_from_init_outlives_a_machine_and_restarts() {
    follow_readme("compose/group");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn an_application_in_compose_outlives_its_proxy_and_stops_before_it() {
    let Some(mut engine) = Engine::start() else { return };
    engine.enter("compose/group");
    engine.replay("tests/containers/sessions/compose-proxy.md");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_cluster_hands_over_and_outlives_its_containers() {
    follow_readme("compose/cluster");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn announced_ports_lead_to_fixed_addresses() {
    follow_readme("compose/addresses");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn replicas_and_clients_speak_tls() {
    follow_readme("compose/tls");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn an_archiver_undoes_a_flushall() {
    follow_readme("compose/archive");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn prometheus_scrapes_a_group_and_alerts_on_its_failover() {
    let Some(mut engine) = crate::support::have("prometheus").then(Engine::start).flatten() else { return };
    // Nothing can be pulled, so this machine's Prometheus stands in for the official image.
    engine.run(
        r#"program=$(command -v prometheus)
        tar -ch $program $(ldd $program | grep -o '/[^ ]*') |
          docker import -c "ENTRYPOINT [\"$program\", \"--config.file=/etc/prometheus/prometheus.yml\"]" - prom/prometheus"#,
    );
    engine.enter("compose/monitoring");
    engine.replay("compose/monitoring/README.md");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_examples_of_the_document_work() {
    replay("docs/install.md");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_entrypoint_keeps_the_rules_of_the_official_images() {
    replay("tests/containers/sessions/entrypoint.md");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_server_does_the_duties_of_a_first_process() {
    replay("tests/containers/sessions/first-process.md");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_health_check_finds_the_server_and_notices_its_silence() {
    replay("tests/containers/sessions/health.md");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_confined_container_works_or_says_what_it_lacks() {
    replay("tests/containers/sessions/confined.md");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn lines_written_for_redis_need_only_another_image() {
    replay("tests/containers/sessions/unchanged.md");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_shell_lines_of_bitnami_s_chart_work() {
    replay("tests/containers/sessions/bitnami.md");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_shell_lines_of_valkey_helm_and_the_operators_work() {
    replay("tests/containers/sessions/operators.md");
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_replaces_debian_s_redis_under_systemd() {
    replay("tests/containers/sessions/package.md");
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_runs_a_group_from_init_under_systemd() {
    replay("tests/containers/sessions/package-group.md");
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_s_proxy_serves_ordinary_services_from_boot_to_shutdown() {
    let Some(mut engine) = Engine::start() else { return };
    engine.enter("compose/group");
    engine.replay("tests/containers/sessions/package-proxy.md");
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_release_image_is_small_and_reproducible() {
    replay("tests/containers/sessions/release.md");
}

#[test]
#[ignore = "needs what .ci/arm64 builds"]
fn the_image_for_arm64_holds_programs_for_arm64() {
    replay("tests/containers/sessions/arm64.md");
}
