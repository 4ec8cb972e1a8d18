//! How the operator follows `status`. He runs a command only if a warning or one of its steps names it.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::{Power, World};
use crate::common::{SOON, run};
use crate::setup::host::text;
use crate::setup::trust::api;

const STOP: &str = "systemctl disable --now strongroom";
const SALVAGE: &str = "strongroom salvage";
/// How long he watches a state before he takes a step that cannot be undone.
const PATIENCE: Duration = Duration::from_secs(12);

pub(super) fn is_paused(status: &Value) -> bool {
    warnings(status).any(|warning| warning.starts_with("this node is paused"))
}

fn warnings(status: &Value) -> impl Iterator<Item = &str> {
    status["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// The steps whose command begins with `command`, each as its warning and the rest of the command.
fn steps<'a>(status: &'a Value, command: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let steps = status["steps"].as_array().into_iter().flatten();
    steps.filter_map(move |step| {
        Some((step["warning"].as_str()?, step["command"].as_str()?.strip_prefix(command)?))
    })
}

impl World {
    /// Lets every host come back, one by one. Then follows the advice until one healthy cluster is left.
    pub(super) fn follow_status(&mut self) {
        eprintln!("status");
        for at in 0..self.machines.len() {
            if self.machines[at].power == Power::Off {
                self.switch(at, Power::On);
            }
        }
        let (mut acted, mut healthy_rounds) = (Instant::now(), 0);
        // A node that has dropped entries returns them a moment later, and says so meanwhile.
        while healthy_rounds < 3 {
            let all: Vec<_> = self.running().into_iter().map(|at| (at, self.status(at))).collect();
            let is_well = |(_, status): &(usize, Result<Value, String>)| {
                status
                    .as_ref()
                    .is_ok_and(|status| status["health"] == "healthy" && status["cluster"] == *self.serving)
            };
            healthy_rounds = if all.iter().all(is_well) { healthy_rounds + 1 } else { 0 };
            if healthy_rounds == 0 && self.take_a_step(&all, acted.elapsed() > PATIENCE) {
                acted = Instant::now();
            }
            let said = |(at, status): &(usize, Result<Value, String>)| match status {
                Ok(status) => format!("\n{at} {}: {}", status["cluster"], status["warnings"]),
                Err(error) => format!("\n{at}: {error}"),
            };
            assert!(acted.elapsed() < SOON, "no advice helps:{}", all.iter().map(said).collect::<String>());
            std::thread::sleep(Duration::from_millis(700));
        }
    }

    /// Returns whether he has done anything.
    fn take_a_step(&mut self, all: &[(usize, Result<Value, String>)], has_waited: bool) -> bool {
        let serving = || {
            let answers = all.iter().filter_map(|(at, status)| Some((*at, status.as_ref().ok()?)));
            answers.filter(|(_, status)| !is_paused(status) && !status["cluster"].is_null())
        };
        // The devices use his cluster, unless that is paused or gone.
        let rank =
            |(_, status): &(usize, &Value)| (status["cluster"] == *self.serving, !status["leader"].is_null());
        let Some((at, status)) = serving().max_by_key(rank) else { return false };
        if status["cluster"] != *self.serving && !has_waited {
            return false;
        }
        self.serving = text(&status["cluster"]);
        if status["leader"].is_null() {
            let survivors = serving().filter(|(_, own)| own["cluster"] == status["cluster"]);
            let is_advised = has_waited && steps(status, "strongroom restore").next().is_some();
            let survivors: Vec<_> = survivors.map(|(at, _)| at).filter(|_| is_advised).collect();
            let restored = survivors.into_iter().find(|at| self.restore_in_place(*at));
            restored.into_iter().for_each(|at| self.serving = text(&self.status(at).unwrap()["cluster"]));
            return restored.is_some();
        }
        let is_other =
            |own: &Result<Value, String>| !own.as_ref().is_ok_and(|own| own["cluster"] == status["cluster"]);
        let others: Vec<_> = all.iter().filter(|(_, own)| is_other(own)).collect();
        if !others.is_empty() {
            return others
                .into_iter()
                .any(|(other, own)| self.stop_if_advised(*other, own, (at, status), has_waited));
        }
        // He would first start a voter that is away, but its host is gone.
        let is_started =
            |node: &&Value| all.iter().any(|(at, _)| node["api"] == *api(&self.machines[*at].host));
        let gone = status["nodes"].as_array().unwrap().iter().find(|node| !is_started(node));
        let wanted = gone.map(|node| format!("--replace {}", node["id"])).unwrap_or_default();
        let Some((warning, _)) =
            steps(status, "strongroom member invite").find(|(_, flags)| flags.trim() == wanted)
        else {
            return false;
        };
        eprintln!("  {warning}");
        self.join(at, &wanted)
    }

    /// Stops the machine `other`, whose status is `own`, and salvages its disk, as far as any status says so.
    fn stop_if_advised(
        &mut self,
        other: usize,
        own: &Result<Value, String>,
        (at, status): (usize, &Value),
        has_waited: bool,
    ) -> bool {
        let host = &self.machines[other].host;
        let peer = format!("at 127.0.0.1:{}", host.port + 1);
        let named = warnings(status).find(|warning| warning.contains(&peer));
        let advice = match (named, own) {
            (Some(warning), _) => Some(warning.to_owned()).filter(|warning| warning.contains(STOP)),
            // The cluster may not have met it yet.
            _ if !has_waited => None,
            (None, Err(error)) => Some(error.clone()).filter(|error| error.contains(SALVAGE)),
            (None, Ok(own)) if steps(own, STOP).next().is_some() => Some(format!("its own steps: {SALVAGE}")),
            // Neither knows the other's address. A client that has both does.
            (None, Ok(_)) => {
                let both =
                    serde_json::from_slice(&self.ask(&[at, other], "status").stdout).unwrap_or_default();
                warnings(&both)
                    .find(|warning| warning.starts_with("the node at") && warning.contains(SALVAGE))
                    .map(str::to_owned)
            }
        };
        let Some(advice) = advice else { return false };
        eprintln!("  machine {other} is stopped: {advice}");
        let (data, identity) = (host.at("node/data"), self.site.host.at("offline"));
        self.switch(other, Power::Gone);
        if advice.contains(SALVAGE) {
            let flags =
                format!("--identity {} --apply --as-node node/node.toml --timeout 60", identity.display());
            let output =
                run(self.machines[at].host.command(&format!("salvage {} {flags}", data.display())), "");
            assert!(output.status.success(), "{output:?}");
        }
        true
    }
}
