//! Sends the records of a file to the cluster: first the keys, and then the records that were [held back](super::held).
//! A thread of its own reads the file, a bounded way ahead of the nodes.

use std::sync::Arc;
use std::task::{Poll, ready};

use futures_util::{Stream, StreamExt as _, stream};
use strongroom_client::{
    BulkAnswer, BulkRefused, Client, ClientError, ImportedDeposit, Label, MachineNoted, UNANSWERED_MAX,
};
use strongroom_domain::computers::MACHINES_PER_ENTRY_MAX;
use strongroom_import::ImportRows;
use strongroom_values::deposit::Renaming;
use strongroom_values::ids::MachineId;
use strongroom_values::inventory::ImportedMachine;
use tokio::sync::mpsc;
use tonic::Code;

use super::changes::DatedKey;
use super::held::{HELD_MAX_KIB, HELD_OF_DIRECTORY_MAX_KIB, HeldRecords};
use super::join::DeviceLinks;
use super::run::{ImportItem, ImportRun, Purpose};
use super::state::RecordLabel;
use super::{ambiguity, known};
use crate::Failure;

/// Most keys that wait for the end of the file because their computers may have been renamed.
const DEFERRED_MAX: usize = 100_000;
/// Most keys that are stored before their devices are noted at their machines.
const BATCH_KEYS_MAX: usize = 20_000;

type Key = (RecordLabel, (ImportedDeposit, Label));
type Machine = (RecordLabel, (ImportedMachine, Label));
/// What comes back with the answer to a key: its label, and the key itself if the answer may be to send it again.
type KeyTag = (RecordLabel, Option<Box<(ImportedDeposit, Label)>>);

impl ImportRun {
    /// Sends every valid record to the cluster.
    pub(super) async fn send(self: &Arc<Self>, client: &Client, rows: ImportRows) -> Result<(), Failure> {
        let (sender, items) = mpsc::channel(UNANSWERED_MAX);
        // A plain thread, because the runtime would wait for its own: this one may wait for standard input.
        let import = self.clone();
        let reader = std::thread::spawn(move || import.read(rows, |item| sender.blocking_send(item).is_ok()));
        // After Ctrl-C, too, the failure says where to go on.
        let kept = tokio::select! {
            kept = Box::pin(self.send_news(client, items)) => kept,
            _ = tokio::signal::ctrl_c() => return Err(Failure::failed("the import was interrupted")),
        };
        kept?;
        let mut deferred = std::mem::take(&mut self.state().deferred);
        if !deferred.is_empty() {
            deferred.iter_mut().for_each(|(_, (_, label))| label.notes.rename = Renaming::Now);
            self.escrow(client, stream::iter(deferred)).await?;
        }
        // The thread has dropped its sender, so it is about to end.
        if reader.join().is_err() {
            return Err(Failure::failed(
                "the import stopped because of an internal error while reading the file. Report this bug, \
                 with the output above",
            ));
        }
        self.read_to_its_end()
    }

    pub(super) fn is_import(&self) -> bool {
        matches!(self.purpose, Purpose::Import { .. })
    }

    /// As [`Self::send_items`]. Of a live source, it sends only what the cluster lacks.
    async fn send_news(&self, client: &Client, items: mpsc::Receiver<ImportItem>) -> Result<(), ClientError> {
        if !self.is_live || self.purpose != (Purpose::Import { overrules: false }) {
            return Box::pin(self.send_items(client, items)).await;
        }
        let (sender, news) = mpsc::channel(UNANSWERED_MAX);
        let sorted = known::sort_out(client, items, sender, |item| match item {
            ImportItem::Machine(label, _) => self.noted(label, MachineNoted::KnownBefore),
            ImportItem::Key(label, _) | ImportItem::Contested(label, _) => {
                self.state().counts.already_escrowed += 1;
                self.state().settle(label.line);
            }
        });
        tokio::try_join!(Box::pin(sorted), Box::pin(self.send_items(client, news))).map(drop)
    }

    /// Sends the keys as they come, and the other records at the end, or whenever too many wait.
    async fn send_items(
        &self,
        client: &Client,
        mut items: mpsc::Receiver<ImportItem>,
    ) -> Result<(), ClientError> {
        loop {
            let mut held =
                HeldRecords::new(if self.is_live { HELD_OF_DIRECTORY_MAX_KIB } else { HELD_MAX_KIB });
            let keys = stream::poll_fn(|context| {
                while !held.is_full() {
                    match ready!(items.poll_recv(context)) {
                        Some(ImportItem::Contested(label, key)) if self.is_import() => {
                            held.hold_key(label, key)
                        }
                        Some(ImportItem::Key(label, key) | ImportItem::Contested(label, key)) => {
                            return Poll::Ready(Some((label, key)));
                        }
                        Some(ImportItem::Machine(label, machine)) => held.hold_machine(label, machine),
                        None => break,
                    }
                }
                Poll::Ready(None)
            });
            self.send_keys(client, keys).await?;
            let is_last = !held.is_full();
            let (keys, machines) = held.into_rounds();
            let is_untouched = keys.is_empty() && self.state().last_answered == 0;
            if is_untouched
                && is_last
                && self.purpose != Purpose::Verify
                && let Err(failure) = ambiguity::check(client, machines.iter().flatten()).await
            {
                self.state().ended.get_or_insert(failure);
                return Ok(());
            }
            for round in keys {
                self.send_keys(client, stream::iter(round)).await?;
            }
            for round in machines {
                self.send_machines(client, round).await?;
            }
            if is_last {
                return Ok(());
            }
        }
    }

    async fn send_keys(
        &self,
        client: &Client,
        mut keys: impl Stream<Item = Key> + Unpin + Send,
    ) -> Result<(), ClientError> {
        while self.send_batch(client, keys.by_ref().take(BATCH_KEYS_MAX)).await? == BATCH_KEYS_MAX {}
        Ok(())
    }

    /// Returns the number of keys.
    async fn send_batch(
        &self,
        client: &Client,
        keys: impl Stream<Item = Key> + Unpin + Send,
    ) -> Result<usize, ClientError> {
        let (sender, mut joined) = mpsc::channel(MACHINES_PER_ENTRY_MAX);
        let join = async move {
            let (mut chunks, mut count) = (keys.ready_chunks(MACHINES_PER_ENTRY_MAX), 0);
            let mut links = DeviceLinks::default();
            while let Some(mut chunk) = chunks.next().await {
                self.join(client, &mut chunk).await?;
                count += chunk.len();
                // A machine that its key makes gets its id only afterwards. Without it, a later namesake would take it over.
                let linked = chunk.iter().filter(|(label, _)| self.is_import() && label.needs_link());
                linked.for_each(|key| links.add(self, key));
                chunk.iter().for_each(|(label, key)| self.state().note_machine_of(label, key));
                for key in chunk {
                    // If nobody takes it, the other half has failed, and ends this one.
                    let _ = sender.send(key).await;
                }
            }
            Ok((count, links))
        };
        let joined = stream::poll_fn(move |context| joined.poll_recv(context));
        let send = async {
            if self.is_import() {
                self.escrow(client, joined).await
            } else {
                self.compare(client, joined).await
            }
        };
        let ((count, links), ()) = tokio::try_join!(Box::pin(join), Box::pin(send))?;
        links.send(self, client).await.map(|()| count)
    }

    async fn escrow(
        &self,
        client: &Client,
        keys: impl Stream<Item = Key> + Unpin + Send,
    ) -> Result<(), ClientError> {
        let tagged = keys.map(|(label, key)| {
            let again = (key.1.notes.rename == Renaming::Later).then(|| Box::new(key.clone()));
            ((label, again), key)
        });
        let answered = |tag: KeyTag, answer, other_machine: Option<String>| {
            // A key that has followed its device's ID is expected under the name in its row, too.
            let is_own_name =
                |other: &String| tag.0.name().is_some_and(|name| name.as_str().eq_ignore_ascii_case(other));
            let remark = other_machine.filter(|other| !is_own_name(other)).map(|other| {
                format!(
                    "the key is already escrowed under {other}, and stays there. If both names are the same \
                     computer, an officer can run `strongroom machine merge`. If {other} is wrong, import \
                     again with --correct"
                )
            });
            self.remark(&tag.0, None, remark);
            self.key_answered(tag, answer);
        };
        client.import_keys(tagged, answered).await
    }

    async fn send_machines(&self, client: &Client, mut machines: Vec<Machine>) -> Result<(), ClientError> {
        if self.purpose != Purpose::Verify {
            // Known machines take their new names first, so that the rows replace their users.
            self.join(client, &mut machines).await?;
        }
        if !self.is_import() {
            machines.into_iter().for_each(|(label, machine)| self.foresee(label.line, (None, None), machine));
            return Ok(());
        }
        let mut links = DeviceLinks::default();
        machines.iter().for_each(|machine| links.add(self, machine));
        client
            .import_labelled_machines(stream::iter(machines), |label, noted| self.noted(&label, noted))
            .await?;
        links.send(self, client).await
    }

    /// Takes the keys of a pass that stores none.
    async fn compare(
        &self,
        client: &Client,
        keys: impl Stream<Item = Key> + Unpin + Send,
    ) -> Result<(), ClientError> {
        let mut chunks = keys.ready_chunks(UNANSWERED_MAX);
        while let Some(chunk) = chunks.next().await {
            let (labels, keys): (Vec<_>, Vec<_>) =
                chunk.into_iter().map(|(label, (key, written))| ((label, written), key)).unzip();
            let answers =
                if self.purpose == Purpose::Check { Vec::new() } else { client.verify_keys(&keys).await? };
            for ((label, _), verified) in labels.iter().zip(answers) {
                self.state().counts.already_escrowed += u64::from(verified.is_there);
                if verified.is_there || self.purpose == Purpose::Compare {
                    self.remark(label, None, Some(verified.remark).filter(|remark| !remark.is_empty()));
                } else {
                    self.refused(
                        label,
                        BulkRefused { code: Code::NotFound, field: None, message: verified.remark },
                    );
                }
            }
            for ((label, written), ImportedDeposit { deposit, machine_domain, made_at }) in
                labels.into_iter().zip(keys)
            {
                let key = self.state().foreseen.key_of(&deposit);
                let mut machine = ImportedMachine {
                    machine: deposit.machine,
                    description: Default::default(),
                    users: Vec::from_iter(deposit.user),
                };
                machine.description.domain = machine_domain;
                self.foresee(label.line, (Some(key), made_at), (machine, written));
            }
        }
        Ok(())
    }

    fn foresee(&self, line: u64, key: DatedKey, row: (ImportedMachine, Label)) {
        let mut state = self.state();
        if self.purpose != Purpose::Verify && row.0.machine != MachineId::none() {
            state.foreseen.add(key, row);
        }
        state.settle(line);
    }

    fn key_answered(&self, (label, again): KeyTag, answer: BulkAnswer) {
        let has_room = self.state().deferred.len() < DEFERRED_MAX;
        match answer {
            BulkAnswer::Refused(refused) if refused.code == Code::Aborted && has_room && again.is_some() => {
                return self.state().deferred.extend(again.map(|key| (label, *key)));
            }
            // A nightly import of a directory that still has a purged key must not fail for ever.
            BulkAnswer::Refused(refused) if refused.code == Code::NotFound => {
                self.state().counts.purged += 1;
                self.remark(&label, None, Some(refused.message));
            }
            BulkAnswer::Kept(kept) if kept.already_escrowed => self.state().counts.already_escrowed += 1,
            BulkAnswer::Kept(_) => self.state().counts.kept += 1,
            BulkAnswer::Refused(refused) => self.refused(&label, refused),
        }
        self.state().settle(label.line);
    }

    fn noted(&self, label: &RecordLabel, noted: MachineNoted) {
        match noted {
            MachineNoted::New => self.state().counts.machines_noted += 1,
            MachineNoted::KnownBefore => self.state().counts.machines_known += 1,
            MachineNoted::Refused(refused) => self.refused(label, refused),
        }
        self.state().settle(label.line);
    }
}
