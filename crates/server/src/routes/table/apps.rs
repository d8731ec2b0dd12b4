//! Apps and workers.

#[cfg(test)]
use willow_api::{
    app::{
        AppList, ApplyReply, ApplyRequest, Declaration, RegisterWorkerRequest, ResetRequest, WorkerList,
        WorkerRegistration,
    },
    queue::DoneReply,
};

#[cfg(test)]
use crate::routes::ReadParams;
use crate::{
    access::{ItemsTake, QueuesManage, QueuesRead},
    routes::{apps, workers},
};

endpoints! { "queue"
    /// Apply a declaration
    ///
    /// Makes queues, tasks, limits and schedules as an app declares them. If any part is invalid, nothing changes. Rules and
    /// schedules that the app no longer declares are deleted, and what an operator has changed stays. It needs no running worker.
    /// For limits, you also need `limits.manage`.
    post "/v1/apps/apply" apps::apply_declaration {
        allowed: QueuesManage, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [ApplyRequest],
        answers: [200 "What has changed" ApplyReply],
        errors: [InvalidName, InvalidKeyValues, InvalidQuery, ReservedKey, OutOfBounds],
    }

    /// List apps
    ///
    /// Returns each app with its versions and tasks, and what is not as it declares.
    get "/v1/apps" apps::list_apps {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The apps" AppList],
        errors: [],
    }

    /// Get the declaration of an app
    ///
    /// Returns the newest one in force, as it was sent. You also need `limits.read`.
    get "/v1/apps/{app}/declaration" apps::get_declaration {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The declaration" Declaration],
        errors: [AppNotFound],
    }

    /// Reset an app
    ///
    /// Drops what operators have changed of its rules, queues and schedules. You also need `limits.manage`.
    post "/v1/apps/{app}/reset" apps::reset_app {
        allowed: QueuesManage, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [Option<ResetRequest>],
        answers: [200 "What has changed" ApplyReply],
        errors: [AppNotFound],
    }

    /// Delete an app
    ///
    /// Deletes an app that has no workers, with its rules and schedules. Its queues and jobs stay. You also need `limits.manage`.
    delete "/v1/apps/{app}" apps::delete_app {
        allowed: QueuesManage, effect: Changes, time: Long, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "What has changed" ApplyReply],
        errors: [AppNotFound],
    }

    /// Register a worker
    ///
    /// Registers a worker under a random id, or renews its lease. For each task, the declaration in force is that of the most
    /// recently introduced version that has live workers. To introduce one that changes queues or limits, you also need
    /// `queues.manage` and `limits.manage`.
    put "/v1/workers/{worker}" workers::register_worker {
        allowed: ItemsTake, effect: Renews, time: Long, reply: Small, batched: false,
        parameters: [], body: [RegisterWorkerRequest],
        answers: [200 "The registration" WorkerRegistration],
        errors: [InvalidName, InvalidKeyValues, InvalidQuery, ReservedKey],
    }

    /// Unregister a worker
    ///
    /// Ends its lease. It is no error if that has expired.
    delete "/v1/workers/{worker}" workers::unregister_worker {
        allowed: ItemsTake, effect: Renews, time: Long, reply: Small, batched: false,
        parameters: [], body: [],
        answers: [200 "It is not registered" DoneReply],
        errors: [],
    }

    /// List workers
    ///
    /// Returns the live workers, and the jobs that none of them can run.
    get "/v1/workers" workers::list_workers {
        allowed: QueuesRead, effect: Reads, time: Long, reply: Large, batched: false,
        parameters: [ReadParams], body: [],
        answers: [200 "The workers" WorkerList],
        errors: [],
    }
}
