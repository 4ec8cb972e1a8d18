//! The top of the Policy page: the mode of all computers and of each group, the order of the groups, and a new group.
//!
//! This file writes a mode into the compliance policy. Reading it back is left to the domain, which also answers the agents.

use std::borrow::Borrow;

use serde_json::{Value, json};
use strongroom_domain::compliance::CompliancePolicy;
use strongroom_domain::compliance::mode::AgentMode;
use strongroom_domain::compliance::policy::asks_for_pin;
use strongroom_domain::policy::patterns::{is_of_people, is_of_units};
use strongroom_domain::reports::kept::ModeCounts;
use strongroom_values::ids::Invalid;
use strongroom_values::words::Protector;

use crate::service::ServiceError;
use crate::web::oversight::rules::{PolicyKind, count_modes};
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

/// The value in a form for a group that has no mode of its own.
const SAME_AS_ALL: &str = "same";

/// All computers, then the groups with settings in the order in which they count, then the other groups of computers.
pub(super) struct ModeTable {
    pub rows: Vec<ModeRow>,
    /// The number of groups with settings.
    pub ordered: usize,
    /// The computers that wait for their OU.
    pub waiting: u64,
}

/// A group, or all computers.
pub(super) struct ModeRow {
    /// Empty for all computers.
    pub group: String,
    /// Its place among the groups with settings, from 1.
    pub priority: Option<usize>,
    /// `None` for a group that follows all computers.
    pub mode: Option<AgentMode>,
    /// How many computers it has, and how many of them follow it.
    pub counts: Vec<Text>,
}

impl ModeTable {
    pub async fn read(v: &PageRequest, reveals: &Value, compliance: &Value) -> Result<Self, ServiceError> {
        let policy = parsed(compliance)?;
        let counted = count_modes(v.overseer()?).await.ok().flatten();
        let row = |group: &str, priority, mode| ModeRow {
            group: group.to_owned(),
            priority,
            mode,
            counts: counted
                .as_ref()
                .map_or_else(|| vec![v.t("modes.uncounted")], |counted| counts_of(v, counted, group, mode)),
        };
        let mut rows = vec![row("", None, Some(policy.default_mode()))];
        rows.extend(
            policy
                .groups
                .iter()
                .zip(1..)
                .map(|(own, place)| row(&own.group, Some(place), policy.own_mode(own))),
        );
        let others = reveals["groups"].as_object().into_iter().flatten().filter(|(group, patterns)| {
            place_of(compliance, group).is_none()
                && !items(patterns).filter_map(Value::as_str).any(is_of_people)
        });
        rows.extend(others.map(|(group, _)| row(group, None, None)));
        Ok(Self { rows, ordered: policy.groups.len(), waiting: counted.map_or(0, |counted| counted.waiting) })
    }

    /// The priorities that `row` can get.
    pub fn priorities(&self, row: &ModeRow) -> Vec<usize> {
        let places = self.ordered + usize::from(row.priority.is_none());
        if row.group.is_empty() || places < 2 { Vec::new() } else { (1..=places).collect() }
    }
}

impl ModeRow {
    /// Whether this priority is selected. A group without a mode has none selected, so that it can get its place with its mode.
    pub fn has_priority(&self, priority: impl Borrow<usize>) -> bool {
        self.mode.is_some() && self.priority == Some(*priority.borrow())
    }

    /// The entries of its list: value, label, and whether it is the present one.
    pub fn choices(&self, v: &PageRequest) -> Vec<(&'static str, Text, bool)> {
        let same = (!self.group.is_empty()).then_some(None);
        // Only older settings leave a group without a choice while all computers have one.
        let is_offered = |mode: &Option<AgentMode>| {
            *mode != Some(AgentMode::Unset) || self.group.is_empty() || *mode == self.mode
        };
        let modes = same.into_iter().chain(AgentMode::ALL.map(Some)).filter(is_offered);
        modes
            .map(|mode| (mode.map_or(SAME_AS_ALL, AgentMode::as_str), v.mode_title(mode), mode == self.mode))
            .collect()
    }
}

fn counts_of(v: &PageRequest, counted: &ModeCounts, group: &str, mode: Option<AgentMode>) -> Vec<Text> {
    let members = v.count(counted.members.get(group).unwrap_or(&0));
    let Some(mode) = mode else { return vec![v.t("lists.count").with("count", members)] };
    let mut followers = counted.followers.get(group).cloned().unwrap_or_default();
    let own = v.t("modes.followers").with("count", v.count(followers.remove(&mode).unwrap_or(0)));
    // An earlier group without a mode can add or remove the PIN.
    let mixed = followers.into_iter().map(|(other, count)| {
        v.t("modes.mixed").with("count", v.count(count)).nested("mode", &v.mode_title(Some(other)))
    });
    [own.with("total", members)].into_iter().chain(mixed).collect()
}

/// Changes `policy` as the short form of its kind says. Returns the label, the old value and the new one of each change.
pub(super) fn change(
    v: &PageRequest,
    kind: PolicyKind,
    policy: &mut Value,
) -> Result<Vec<[Text; 3]>, ServiceError> {
    let group = v.field("group");
    let label = v.group_label(group);
    if kind == PolicyKind::Reveals {
        let patterns = add_group(policy, group, ["prefix", "unit", "names"].map(|name| v.field(name)))?;
        return Ok(vec![[label, v.t("setting.none"), Text::quote(patterns.join(", "))]]);
    }
    let mode = match v.field("mode") {
        SAME_AS_ALL if !group.is_empty() => None,
        name => Some(name.parse()?),
    };
    let priority = Some(v.field("priority")).filter(|text| !text.is_empty()).map(str::parse).transpose();
    let priority = priority.map_err(|_| Invalid::new("priority", "a whole number"))?;
    let (old_mode, old_order) = (mode_of(policy, group)?, order_of(policy));
    choose(policy, group, mode, priority)?;
    let mut changes = vec![[label, v.mode_title(old_mode), v.mode_title(mode_of(policy, group)?)]];
    let order = order_of(policy);
    if order != old_order && order.len() > 1 {
        changes.push([
            v.t("modes.order_title"),
            Text::quote(old_order.join(", ")),
            Text::quote(order.join(", ")),
        ]);
    }
    Ok(changes)
}

/// Gives `group` a mode, and a priority if one is given. Without one, a group that had no mode comes before all that have one.
/// It stays below the leading groups without a mode, whose settings for drives and grace periods must still count.
fn choose(
    policy: &mut Value,
    group: &str,
    mode: Option<AgentMode>,
    priority: Option<usize>,
) -> Result<(), ServiceError> {
    if group.is_empty() {
        mode.into_iter().for_each(|mode| choose_for_all(policy, mode));
        return Ok(());
    }
    let (old_mode, old_place) = (mode_of(policy, group)?, place_of(policy, group));
    let chosen_place = priority.map(|priority| priority.saturating_sub(1));
    let mut groups: Vec<Value> = items(&policy["groups"]).cloned().collect();
    let mut entry = old_place.map_or_else(|| json!({ "group": group }), |place| groups.remove(place));
    let is_moved = chosen_place.is_some() && chosen_place != old_place;
    match mode {
        // A move alone changes no setting. Choosing the same mode again updates the settings that it stands for.
        _ if mode == old_mode && (is_moved || mode.is_none()) => {}
        Some(AgentMode::Unset) => {}
        Some(mode) => {
            if !mode.encrypts() && entry["os_protectors"] == json!(PIN_PROTECTORS) {
                remove(&mut entry, &["os_protectors"]);
            }
            write_mode(&mut entry, policy, mode);
        }
        None => remove(&mut entry, &["may_change", "enforce", "os_protectors"]),
    }
    if entry != json!({ "group": group }) {
        let all = parsed(policy)?;
        let others = all.groups.iter().filter(|own| own.group != group);
        let first_mode = others.take_while(|own| all.own_mode(own).is_none()).count();
        let place = match old_place {
            Some(place) if old_mode.is_some() || mode.is_none() => place,
            Some(place) => place.min(first_mode),
            None => first_mode,
        };
        groups.insert(chosen_place.unwrap_or(place).min(groups.len()), entry);
    }
    if groups.is_empty() {
        remove(policy, &["groups"]);
    } else {
        policy["groups"] = groups.into();
    }
    Ok(())
}

fn choose_for_all(policy: &mut Value, mode: AgentMode) {
    if mode == AgentMode::Unset {
        return remove(policy, &["may_change", "enforce"]);
    }
    if mode.encrypts() {
        // `may_change` for all would overrule the older way to spare a group.
        let groups = policy.get_mut("groups").and_then(Value::as_array_mut).into_iter().flatten();
        for spared in groups.filter(|own| own["enforce"] == false && own["may_change"].is_null()) {
            spared["may_change"] = json!("passwords");
        }
    }
    let inherited = policy.clone();
    write_mode(policy, &inherited, mode);
}

/// Writes a mode into the settings of a group, or of all computers. A group that encrypts gets protectors of its own, so that
/// a later PIN for all computers does not change it.
fn write_mode(own: &mut Value, inherited: &Value, mode: AgentMode) {
    let setting = |path| own.pointer(path).or(inherited.pointer(path)).cloned().unwrap_or_default();
    let (protectors, is_required) = (setting("/os_protectors"), setting("/required/os") != false);
    own["may_change"] = json!(match mode {
        AgentMode::Unset | AgentMode::Report => "nothing",
        AgentMode::Keys => "passwords",
        AgentMode::Encrypt | AgentMode::Pin => "everything",
    });
    if !mode.encrypts() {
        return;
    }
    let mut protectors: Vec<Protector> =
        items(&protectors).filter_map(|own| own.as_str()?.parse().ok()).collect();
    if mode == AgentMode::Pin {
        protectors.retain(|own| *own != Protector::Tpm && !PIN_PROTECTORS.contains(own));
        protectors.splice(..0, PIN_PROTECTORS);
    } else if asks_for_pin(&protectors) {
        protectors.clear();
    }
    own["os_protectors"] = json!(protectors);
    if !is_required {
        own["required"]["os"] = json!(true);
    }
}

/// What the mode with a PIN accepts. The passphrase of a Linux laptop is asked for at each start too.
pub(super) const PIN_PROTECTORS: [Protector; 2] = [Protector::TpmPin, Protector::Password];

/// Returns the patterns of the group. The policy checks them, and the name.
fn add_group(
    policy: &mut Value,
    group: &str,
    [prefix, unit, names]: [&str; 3],
) -> Result<Vec<String>, Invalid> {
    let prefix = (!prefix.is_empty()).then(|| format!("{}*", prefix.trim_end_matches('*')));
    // A domain alone stands for all its units.
    let unit =
        (!unit.is_empty()).then(|| if is_of_units(unit) { unit.to_owned() } else { format!("{unit}/") });
    let names = names.split([',', ';']).flat_map(str::split_whitespace).map(str::to_owned);
    let patterns: Vec<String> = prefix.into_iter().chain(unit).chain(names).collect();
    if patterns.is_empty() || patterns.iter().any(|pattern| is_of_people(pattern)) {
        return Err(Invalid::new(
            "group",
            "The group is empty. Enter a name prefix, an OU or computer names.",
        ));
    }
    let (known, new) = (&mut policy["groups"][group], json!(patterns));
    // A repeated form finds its own group.
    if !known.is_null() && *known != new {
        return Err(Invalid::new("group", "Another group already has this name. Choose a different one."));
    }
    *known = new;
    Ok(patterns)
}

fn parsed(policy: &Value) -> Result<CompliancePolicy, ServiceError> {
    Ok(CompliancePolicy::from_json(&policy.to_string())?)
}

/// `None` for a group that follows all computers. An empty group stands for all computers.
fn mode_of(policy: &Value, group: &str) -> Result<Option<AgentMode>, ServiceError> {
    let policy = parsed(policy)?;
    Ok(match group {
        "" => Some(policy.default_mode()),
        _ => policy.groups.iter().find(|own| own.group == group).and_then(|own| policy.own_mode(own)),
    })
}

fn order_of(policy: &Value) -> Vec<String> {
    items(&policy["groups"]).filter_map(|own| own["group"].as_str()).map(str::to_owned).collect()
}

fn place_of(policy: &Value, group: &str) -> Option<usize> {
    items(&policy["groups"]).position(|own| own["group"] == group)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn remove(settings: &mut Value, names: &[&str]) {
    if let Some(settings) = settings.as_object_mut() {
        settings.retain(|name, _| !names.contains(&name.as_str()));
    }
}

impl PageRequest {
    /// An empty group stands for all computers.
    pub(super) fn group_label(&self, group: &str) -> Text {
        if group.is_empty() { self.t("modes.all") } else { self.t("modes.group").with("group", group) }
    }

    /// `None` stands for a group that follows all computers.
    pub(super) fn mode_title(&self, mode: Option<AgentMode>) -> Text {
        self.t(mode.map_or("modes.follows", |mode| texts_of(mode).0))
    }

    /// The name of a mode, and the sentence that says what it does.
    pub(super) fn mode_texts(&self, mode: AgentMode) -> (Text, Text) {
        let (title, effect) = texts_of(mode);
        (self.t(title), self.t(effect))
    }
}

fn texts_of(mode: AgentMode) -> (&'static str, &'static str) {
    match mode {
        AgentMode::Unset => ("modes.unset", "modes.unset_effect"),
        AgentMode::Report => ("modes.report", "modes.report_effect"),
        AgentMode::Keys => ("modes.keys", "modes.keys_effect"),
        AgentMode::Encrypt => ("modes.encrypt", "modes.encrypt_effect"),
        AgentMode::Pin => ("modes.pin", "modes.pin_effect"),
    }
}

#[cfg(test)]
mod tests {
    use strongroom_domain::compliance::mode::AgentMode::*;

    use super::*;

    #[test]
    fn a_mode_for_all_keeps_spared_groups_and_other_protectors() {
        let mut policy =
            json!({"os_protectors": ["tpm", "fido2"], "groups": [{"group": "servers", "enforce": false}]});
        choose(&mut policy, "", Some(Report), None).unwrap();
        choose(&mut policy, "", Some(Pin), None).unwrap();
        assert_eq!(["", "servers"].map(|group| mode_of(&policy, group).unwrap()), [Some(Pin), Some(Keys)]);
        assert_eq!(policy["os_protectors"], json!(["tpm-pin", "password", "fido2"]));
    }

    #[test]
    fn a_group_that_no_longer_encrypts_needs_no_pin() {
        let mut policy = json!({});
        [Pin, Keys].into_iter().for_each(|mode| choose(&mut policy, "pilot", Some(mode), None).unwrap());
        assert_eq!(policy["groups"], json!([{"group": "pilot", "may_change": "passwords"}]));
    }

    #[test]
    fn a_new_exception_comes_first_and_a_changed_one_keeps_its_place() {
        let mut policy =
            json!({"groups": [{"group": "a", "may_change": "nothing"}, {"group": "b", "grace_days": 3}]});
        for (group, mode, priority, order) in [
            ("c", Some(Encrypt), None, "c a b"),
            ("a", Some(Pin), Some(2), "c a b"),
            ("b", Some(Keys), Some(3), "c a b"),
            ("b", None, None, "c a b"),
            ("b", Some(Keys), None, "b c a"),
            ("b", None, Some(1), "b c a"),
            ("d", Some(Report), None, "b d c a"),
            ("d", Some(Report), Some(9), "b c a d"),
            ("a", None, Some(3), "b c d"),
            ("e", None, Some(1), "b c d"),
        ] {
            choose(&mut policy, group, mode, priority).unwrap();
            assert_eq!(
                (order_of(&policy).join(" "), mode_of(&policy, group).unwrap()),
                (order.to_owned(), mode)
            );
        }
        assert_eq!(policy["groups"][0], json!({"group": "b", "grace_days": 3}));
    }
}
